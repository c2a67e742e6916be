# The thin way in: everything here is one call to meson, ninja or a script that says what it does.
.DEFAULT_GOAL := build
.PHONY: help build deps run check test asan tsan fuzz bench field kubernetes cover soak mutate sim guest kill50 stability crowd compat arm64 lint format deb debtest install uninstall clean

help:               ## this list
	@sed -n 's/^\([a-z0-9]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 12

build:              ## a release build in build/release
	@scripts/deps build
	@scripts/build release

deps:               ## install what building and testing need, from Debian's packages
	@scripts/deps build test

run:                ## build, start three nodes in ./var with a replicated volume, print what to try; Ctrl-C stops them
	@scripts/deps build run
	@[ -e build/release/cmd/oxbowd ] || echo "Building. This takes about a minute the first time."
	@scripts/build release --quiet cmd/oxbowd cmd/oxbow
	@exec scripts/demo up

check: deps         ## the quick part of `make test`, for the edit loop: under 3 minutes on 2 cores
	@tests/run --quick

test: deps          ## everything CI runs, in some 15 minutes on 2 cores
	@tests/run

asan: deps          ## unit tests under gcc's AddressSanitizer and UBSan, the long ones too; `make test` has clang's
	@scripts/build asan-gcc
	@meson test -C build/asan-gcc --no-rebuild --no-suite slow --no-suite sim --timeout-multiplier 10

tsan: deps          ## unit tests under ThreadSanitizer
	@scripts/build tsan
	@setarch -R meson test -C build/tsan --no-rebuild --no-suite slow --no-suite sim --no-suite solo --timeout-multiplier 8

FUZZ_SECONDS ?= 60
fuzz: deps          ## each fuzz target for FUZZ_SECONDS (60)
	@scripts/build asan
	@tests/fuzz --seconds $(FUZZ_SECONDS) build/asan

bench:              ## measure against peers, write docs/performance.md; QUICK=1: shorter, writes nothing; ONLY=many, store ...: that part
	@scripts/deps build test bench
	@scripts/build release
	@tests/bench/run $(if $(QUICK),--quick) $(if $(ONLY),--only $(ONLY))

field: deps         ## daemons, networks, disks, metastores and allocations that fail, and attaches killed at every step: half an hour
	@scripts/build release
	@tests/cluster/etcd_test.py
	@tests/cluster/field_test.py
	@tests/cluster/field_kernel_test.py
	@tests/attach/attach_kernel_test.py killed
	@tests/daemon/memory_test.py

kubernetes: deps    ## volumes for the pods of a real Kubernetes: ten minutes; needs root and micromamba
	@[ -n "$$OXBOW_KUBERNETES" ] || tests/kubernetes/install
	@scripts/deps kubernetes
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@tests/kubernetes/kubernetes_test.py

cover:              ## line and branch coverage of the unit tests, in build/cover/report
	@scripts/deps build test cover
	@scripts/build cover
	@meson test -C build/cover --no-rebuild
	@mkdir -p build/cover/report
	@gcovr --root . --filter src/ --exclude '.*_test\.c' --html-details build/cover/report/index.html \
		--print-summary build/cover

SOAK_KILLS ?= 1000
soak: deps          ## kill the daemon SOAK_KILLS (1000) times under verified load, and three with a mirrored volume
	@scripts/build release
	@tests/daemon/kill_test.py --kills $(SOAK_KILLS)
	@OXBOW_KILLS=$(SOAK_KILLS) tests/cluster/field_test.py all_killed

FOR ?= 10m
stability: deps     ## faults of every kind upon a mirrored volume over three daemons, for FOR (10m)
	@scripts/build release
	@tests/stability --for $(FOR)

crowd: deps         ## operators who ask three daemons under ASan for everything at once, while they are killed, for FOR
	@scripts/build asan-gcc cmd/oxbowd cmd/oxbow cmd/oxbow-bench
	@OXBOW_BUILD=$(CURDIR)/build/asan-gcc tests/cluster/crowd_test.py --for $(FOR)

compat: deps        ## daemons of 0.1.0, built from git history, and of this tree replicate to each other; OXBOW_OLD_BIN: prebuilt ones
	@scripts/build release
	@tests/cluster/mixed_versions_test.py
	@OXBOW_OLD_BIN=$${OXBOW_OLD_BIN:-$$(tests/released/build 0.1.0)} tests/kubernetes/csi_safety_test.py released_driver
	@OXBOW_OLD_BIN=$${OXBOW_OLD_BIN:-$$(tests/released/build 0.1.0)} tests/cluster/demo_test.py single_node_demo

arm64:              ## cross-compile for arm64 and run the unit tests under qemu-user
	@scripts/deps build arm64
	@scripts/arm64

mutate: deps        ## count the mechanical mutations of the mirror and replica code that tests catch; MUTATE: its options
	@scripts/mutate.py $(MUTATE)

SIM_FOR ?= 1h
sim: deps           ## the simulator on seeds of its own for SIM_FOR (1h)
	@scripts/build release
	@build/release/cmd/oxbow-sim --for $(SIM_FOR)

guest:              ## build the Linux that tests with the kernel's own clients boot, once; ten minutes
	@tests/uml/build

KILLS ?= 50
kill50: deps        ## a file system on an attached volume, its daemon killed KILLS (50) times, with 1 copy and with 3
	@scripts/build release
	@tests/guest.py || tests/uml/build
	@tests/kill50 --kills $(KILLS)

lint: deps          ## format, clang-tidy, ruff, mypy, shellcheck, include table, pure archives, links in the documents
	@tests/run format 'lint*' includes 'symbols*' docs

format:             ## let clang-format-14 lay out every C file
	@tests/check_format --fix

deb:                ## Debian packages in build/deb: the daemon, the command line, the driver for Kubernetes, the tools
	@scripts/deps build deb
	@scripts/deb

debtest: deb        ## install, upgrade, remove and purge them in a clean Debian with its own systemd, as root
	@scripts/deps test debtest
	@scripts/build release
	@tests/daemon/deb_test.py

install: build      ## install daemon, command line, man pages, completion and systemd unit (DESTDIR, PREFIX)
	@meson configure build/release $(if $(PREFIX),--prefix $(PREFIX)) >/dev/null
	@meson install -C build/release $(if $(DESTDIR),--destdir $(abspath $(DESTDIR))) --strip

uninstall:          ## undo `make install`
	@ninja -C build/release uninstall

clean:              ## remove what was built; ./var, where `make run` keeps data, is left alone
	@rm -rf build
