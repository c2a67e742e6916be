# The thin way in: everything here is one call to meson, ninja or a script that says what it does.
.DEFAULT_GOAL := build
.PHONY: help help-all build deps run check test-parts test-tools test-build test test-all asan tsan fuzz bench field lab-parts released-image lifetime kubernetes sidecars delete50 fifty-nodes lab cover soak mutate sim terabytes guest kill50 applications sites stability crowd compat rolling libvirt backups console screenshots arm64 lint format docs deb rpm image release debtest rpmtest releasetest workflows install uninstall clean

FIRST := run build check test deb image install bench clean help-all
DESCRIBED := sed -n 's/^\([a-z0-9-]*\):.*\#\# /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

help:               ## list the targets that a newcomer needs
	@for target in $(FIRST); do $(DESCRIBED) | grep "^$$target "; done

help-all:           ## list every target, with the long tests
	@$(DESCRIBED)

build:              ## make a release build in build/release
	@scripts/deps build csi 'console?'
	@scripts/build release

deps:               ## install the Debian packages needed to build and test
	@scripts/deps build csi console linker test

run:                ## build, start three nodes in ./var with a replicated volume, print what to try; Ctrl-C stops them
	@scripts/deps build run 'console?'
	@scripts/progress Building build/run.log scripts/build release cmd/oxbowd cmd/oxbow
	@OXBOW_MAKE_PID=$$PPID exec scripts/demo up

check: deps         ## run the quick part of `make test`, for the edit loop: under 3 minutes on 2 cores
	@tests/run --quick

# On a fresh machine, the tools of the tests are installed while the release is built.
test-parts:
	@scripts/deps build csi console linker
	@$(MAKE) --no-print-directory --jobs 2 test-tools test-build

test-tools: deps
	@[ -n "$$OXBOW_KUBERNETES" ] || ! command -v micromamba >/dev/null || tests/kubernetes/install

test-build:
	@MAKEFLAGS= scripts/build release --quiet || true # tests/run builds again, and reports a failure

test: test-parts    ## run what CI runs for each change: under 30 minutes on 2 cores
	@tests/run

test-all: test-parts ## run `make test` with its extra parts, and with full runs where it takes a sample: about an hour
	@tests/run --all

asan: deps          ## run the unit tests, including the long ones, under gcc's ASan and UBSan (`make test` uses clang's)
	@scripts/build asan-gcc
	@meson test -C build/asan-gcc --no-rebuild --no-suite slow --no-suite sim --timeout-multiplier 10

# The heavy tests, like the solo ones, start no thread: TSan could find no race in them.
tsan: deps          ## run the unit tests under ThreadSanitizer, except the long ones that have only one thread
	@scripts/build tsan
	@setarch -R meson test -C build/tsan --no-rebuild --no-suite slow --no-suite sim --no-suite solo --no-suite heavy --timeout-multiplier 20

FUZZ_SECONDS ?= 60
fuzz: deps          ## run each fuzz target for FUZZ_SECONDS (60)
	@scripts/build fuzz
	@tests/fuzz --seconds $(FUZZ_SECONDS) build/fuzz

bench:              ## benchmark against other systems and update docs/internals/measurements.md; SHORT=1: fewer rounds; QUICK=1: one round, no update; ONLY=headline, many ...: some parts; peers: tests/bench/run --help
	@scripts/deps build csi console test bench
	@scripts/build release
	@scripts/build shipped --quiet cmd/oxbowd cmd/oxbow cmd/oxbow-bench
	@tests/bench/run $(if $(QUICK),--quick,$(if $(SHORT),--short --output docs/internals/measurements.md)) $(if $(ONLY),--only $(ONLY))

field: deps         ## test with failing daemons, networks, disks, metastores and allocations, and interrupted attaches: over an hour
	@scripts/build release
	@tests/cluster/etcd_test.py
	@tests/cluster/field_test.py
	@tests/cluster/field_kernel_test.py
	@tests/attach/attach_kernel_test.py killed
	@tests/daemon/memory_test.py

# What the targets with a Kubernetes cluster need.
lab-parts: deps image
	@[ -n "$$OXBOW_KUBERNETES" ] || tests/kubernetes/install
	@scripts/deps kubernetes
	@scripts/build release --quiet tests/libxstate.so
	@[ -n "$$OXBOW_GUEST_KERNEL" ] || tests/uml/build

lab: lab-parts      ## start a Kubernetes of three nodes on this machine, to try the Helm chart in; needs root and micromamba
	@tests/kubernetes/lab up

fifty-nodes: deps   ## run 50 daemons with 2,000 volumes on a real kube-apiserver, kill one, and report requests and pauses; NODES, VOLUMES: other sizes
	@[ -n "$$OXBOW_KUBERNETES" ] || tests/kubernetes/install
	@scripts/build release cmd/oxbowd
	@tests/kubernetes/fifty_nodes $(if $(NODES),--nodes $(NODES)) $(if $(VOLUMES),--volumes $(VOLUMES))

sidecars:           ## test the driver with the real CSI sidecars: those in OXBOW_SIDECARS, or else those of the chart's images
	@scripts/deps build csi test image
	@[ -n "$$OXBOW_KUBERNETES" ] || tests/kubernetes/install
	@scripts/build release --quiet cmd/oxbowd cmd/oxbow cmd/oxbow-csi
	@OXBOW_SIDECARS=$${OXBOW_SIDECARS:-$$(tests/kubernetes/sidecars_pull)} tests/kubernetes/sidecars_test.py

DELETIONS ?= 50
delete50: lab-parts ## in such a cluster, delete the storage pod DELETIONS (50) times under a writing pod, with 1 replica and with 3
	@tests/kubernetes/delete50 --deletions $(DELETIONS)

released-image:     ## build the container image of 0.5.0 from git history, for the lab
	@scripts/deps build csi image
	@tests/released/build >/dev/null
	@build/released-0.5.0/scripts/image

lifetime: lab-parts released-image ## in such a cluster, upgrade from 0.5.0, cut the power of a shared file system's server, and replace every node
	@tests/kubernetes/lifetime_test.py

kubernetes: lab-parts ## in such a cluster, test the Helm chart end to end; then the driver and the host packages: an hour
	@scripts/build release
	@tests/kubernetes/three_nodes_test.py
	@tests/kubernetes/plugin_lab_test.py
	@tests/kubernetes/csi_shared_test.py
	@tests/kubernetes/csi_nfs_test.py
	@tests/kubernetes/csi_many_test.py
	@tests/kubernetes/csi_sanity_test.py || [ $$? = 77 ]
	@tests/kubernetes/sidecars_test.py || [ $$? = 77 ]
	@tests/kubernetes/metastore_test.py thousands
	@tests/kubernetes/operator_test.py
	@tests/kubernetes/kubernetes_test.py

# Threads share gcov's counters and lose increments, so a branch can come out negative. gcovr then warns and skips that branch.
cover:              ## report line and branch coverage of the unit tests, in build/cover/report
	@scripts/deps build csi test cover
	@scripts/build cover
	@meson test -C build/cover --no-rebuild --timeout-multiplier 10
	@mkdir -p build/cover/report
	@gcovr --root . --filter src/ --exclude '.*_test\.c' --html-details build/cover/report/index.html \
		--gcov-ignore-parse-errors --print-summary build/cover

SOAK_KILLS ?= 1000
soak: deps          ## kill the daemon SOAK_KILLS (1000) times under verified load, then three daemons with a replicated volume
	@scripts/build release
	@tests/daemon/kill_test.py --kills $(SOAK_KILLS)
	@OXBOW_KILLS=$(SOAK_KILLS) tests/cluster/field_test.py all_killed

FAULTS ?= 50
applications: deps  ## run PostgreSQL and SQLite through FAULTS (50) kills, restarts, power cuts and broken links; SEED: repeat a run; DAEMON: another oxbowd; needs root
	@scripts/build release cmd/oxbowd cmd/oxbow tests/copy_print
	@$(if $(DAEMON),OXBOW_DAEMON=$(abspath $(DAEMON))) tests/applications/run --faults $(FAULTS) $(if $(SEED),--seed $(SEED))

sites: deps         ## move PostgreSQL between two clusters through an S3 server, and back to before a dropped table; needs root
	@scripts/build release cmd/oxbowd cmd/oxbow
	@tests/applications/sites_test.py
	@tests/applications/mistake_test.py

FOR ?= 10m
stability: deps     ## run a cluster with every feature in use, under two faults at a time, for FOR (10m); SEED: repeat a run; needs root
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@tests/everything/checks_test.py --cluster
	@tests/stability --for $(FOR) $(if $(SEED),--seed $(SEED))

crowd: deps         ## send random concurrent commands to three ASan daemons while killing them, for FOR
	@scripts/build asan-gcc cmd/oxbowd cmd/oxbow cmd/oxbow-bench
	@OXBOW_BUILD=$(CURDIR)/build/asan-gcc tests/cluster/crowd_test.py --for $(FOR)

WITH_RELEASED = OXBOW_0_5_0_BIN=$${OXBOW_0_5_0_BIN:-$$(tests/released/build)}
compat: deps        ## test replication between this tree and 0.5.0, built from git history or taken from OXBOW_0_5_0_BIN
	@scripts/build release
	@tests/cluster/mixed_versions_test.py
	@$(WITH_RELEASED) tests/kubernetes/csi_safety_test.py released_driver
	@[ -n "$$OXBOW_KUBERNETES" ] || tests/kubernetes/install
	@$(WITH_RELEASED) tests/kubernetes/metastore_test.py nodes_of_0_5_0

rolling: deps       ## upgrade from 0.5.0 (built from git history, or OXBOW_0_5_0_BIN), restart and replace three nodes under verified load; needs root
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@$(WITH_RELEASED) tests/cluster/rolling_test.py

libvirt: deps       ## run guests of libvirt and QEMU on three nodes: migrations, faults, an upgrade from 0.5.0, snapshots; needs root
	@scripts/deps libvirt
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@$(WITH_RELEASED) tests/libvirt/libvirt_test.py

backups: deps       ## run all tests of backups, with the long ones: large volumes, a thousand backups, a hanging target
	@scripts/build release
	@tests/backup/backup_test.py --long
	@tests/backup/complaints_test.py --long
	@tests/backup/restore_test.py --long
	@tests/backup/instant_test.py
	@tests/backup/instant_kernel_test.py || test $$? = 77 # skipped without a guest kernel
	@tests/backup/image_test.py
	@OXBOW_SEEDS=200 build/release/tests/backup/instant_sim_test
	@OXBOW_SEEDS=3 build/release/tests/backup/backup_sim_test
	@OXBOW_NIGHTS=1096 build/release/tests/backup/years_sim_test
	@OXBOW_SEEDS=3 build/release/tests/backup/restore_sim_test
	@OXBOW_SEEDS=200 build/release/tests/backup/schedule_sim_test

console: deps       ## check the web console's types, and run all its tests in Chromium
	@OXBOW_CONSOLE=required scripts/build release cmd/oxbowd cmd/oxbow
	@scripts/console check
	@tests/api/console_api_test.py
	@scripts/console run console_test

screenshots: deps   ## make the console's pictures in docs/ again: seven minutes
	@scripts/deps screenshots
	@OXBOW_CONSOLE=required scripts/build release --quiet cmd/oxbowd cmd/oxbow
	@scripts/console run screenshots

arm64:              ## cross-compile for arm64 and run the unit tests under qemu-user
	@scripts/deps build csi arm64
	@scripts/arm64

mutate: deps        ## measure how many mutations of the replication code the tests catch; MUTATE: options
	@scripts/mutate.py $(MUTATE)

SIM_FOR ?= 1h
sim: deps           ## run the simulator on random seeds for SIM_FOR (1h); SIM_MODE=--cluster, --nodes or --sites
	@scripts/build release
	@build/release/cmd/oxbow-sim $(SIM_MODE) --for $(SIM_FOR)

terabytes: deps     ## simulate failures of a large, full, busy volume, and extrapolate to 2 TiB; TERABYTES: options of tests/terabytes/run
	@scripts/build release --quiet tests/terabytes_scene cmd/oxbowd
	@tests/terabytes/run $(TERABYTES)

guest:              ## build the guest kernel for the tests that use kernel clients: ten minutes, once
	@tests/uml/build

KILLS ?= 50
BY ?= nvme
kill50: deps        ## kill the daemon KILLS (50) times under a mounted file system, with 1 replica and with 3; BY=knbd for that transport
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@tests/kill50 --kills $(KILLS) --by $(BY)

lint: deps          ## check formatting, includes, symbols and doc links, and run clang-tidy, ruff, mypy, shellcheck and perlcritic
	@OXBOW_LINT_NODES=225000 tests/run format 'lint*' includes 'symbols*' docs

format:             ## format every C file with clang-format-14
	@tests/check_format --fix

docs:               ## regenerate docs/cli.md and the man page from the CLI's table of commands, and copy the version
	@scripts/version --write
	@tests/check_conditions.py --write
	@scripts/build release --quiet cmd/oxbow
	@build/release/cmd/oxbow generate markdown >docs/cli.md
	@build/release/cmd/oxbow generate man >dist/oxbow.1

deb:                ## build Debian packages in build/deb: daemon, client, CSI driver, Proxmox plugin and tools
	@scripts/deps build csi console deb
	@scripts/deb

rpm:                ## build RPM packages in build/rpm
	@scripts/deps build csi console rpm
	@scripts/rpm

image:              ## build the container image build/image/oxbow.tar, without a container engine; IMAGE: its NAME:TAG; ARCH: amd64,arm64
	@scripts/deps build csi console image
	@OXBOW_CONSOLE=$${OXBOW_CONSOLE:-required} scripts/build shipped --quiet cmd/oxbowd cmd/oxbow cmd/oxbow-csi
	@case "$$(dpkg --print-architecture) $(ARCH)" in amd64*arm64*) scripts/deps arm64 image-arm64 && OXBOW_CONSOLE=$${OXBOW_CONSOLE:-required} scripts/arm64 --programs ;; esac
	@ARCH=$(ARCH) scripts/image $(IMAGE)

release:            ## build, sign and publish this commit; RELEASE_KEY, RELEASE_REGISTRY, RELEASE_SITE: see docs/internals/releasing.md
	@scripts/deps release image image-arm64
	@scripts/release

debtest: deb        ## install, upgrade, remove and purge the packages in a clean Debian with systemd; follow the install page on four machines; needs root
	@scripts/deps test debtest
	@scripts/build release
	@tests/daemon/deb_test.py
	@tests/guest.py || tests/uml/build
	@tests/daemon/deb_cluster_test.py

rpmtest: rpm        ## install, upgrade and remove the RPM packages in a clean Debian with systemd and rpm; needs root
	@scripts/deps test debtest
	@scripts/build release
	@tests/daemon/rpm_test.py

releasetest:        ## release the last commit to loopback with a throw-away key, and install its packages, image and chart; needs root
	@scripts/deps release image image-arm64 releasetest debtest
	@tests/daemon/release_test.py

workflows:          ## check the workflows of the hosted CI with actionlint
	@scripts/tool actionlint

install: build      ## install the programs, man pages, bash completion and systemd units (DESTDIR, PREFIX)
	@meson configure build/release $(if $(PREFIX),--prefix $(PREFIX)) >/dev/null
	@meson install -C build/release $(if $(DESTDIR),--destdir $(abspath $(DESTDIR))) --strip

uninstall:          ## undo `make install`
	@ninja -C build/release uninstall

clean:              ## remove build output; the data of `make run` in ./var is kept
	@rm -rf build console/node_modules
