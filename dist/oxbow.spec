# Built by `make rpm`. It makes the same packages as debian/, but for oxbow-proxmox.
# The scriptlets call systemctl themselves, because the daemon starts at installation whatever the distribution's presets say.
%bcond_without console
%global unitdir %{_prefix}/lib/systemd/system
# meson.build says which files may have link-time optimisation.
%global _lto_cflags %{nil}
# The kubectl plugin is a zip file after its first line, and nothing else needs Python.
%global __brp_mangle_shebangs_exclude_from kubectl-oxbow
%global __requires_exclude_from kubectl-oxbow

Name:           oxbow
Version:        0.6.0~dev
Release:        1%{?dist}
Summary:        Replicated block store (daemon)
License:        Apache-2.0 AND MIT
Source0:        oxbow-%{version}.tar.gz
ExclusiveArch:  x86_64 aarch64

BuildRequires:  gcc meson >= 1.0 python3 /usr/bin/protoc-c
BuildRequires:  pkgconfig(blkid) pkgconfig(cjose) pkgconfig(expat) pkgconfig(gnutls) pkgconfig(grpc) pkgconfig(jansson)
BuildRequires:  pkgconfig(libcurl) >= 7.85 pkgconfig(liblz4) pkgconfig(libmicrohttpd) pkgconfig(libprotobuf-c) pkgconfig(liburing)
BuildRequires:  pkgconfig(libxxhash) pkgconfig(libzstd) pkgconfig(openssl) >= 3.0 pkgconfig(sqlite3) pkgconfig(zlib)
BuildRequires:  pkgconfig(libgcrypt) >= 1.10
%ifarch x86_64
# Either has AES-GCM with vector instructions.
BuildRequires:  (pkgconfig(openssl) >= 3.1 or intel-ipsec-mb-devel)
%endif
%if %{with console}
BuildRequires:  /usr/bin/esbuild
%endif
Requires:       oxbow-client = %{version}-%{release}
Requires(pre):  /usr/sbin/groupadd
Recommends:     ca-certificates tzdata
Suggests:       etcd smartmontools

%description
Oxbow stores volumes in pools on disks or files, optionally replicated across
nodes, and serves them over NVMe/TCP, NBD and ublk. This package contains
oxbowd, the daemon that runs on every storage node.

%package client
Summary:        Replicated block store (command-line client)
Recommends:     ca-certificates gzip nbdfuse nvme-cli xz zstd
Suggests:       python3 qemu-img

%description client
The oxbow command, which manages daemons and attaches volumes as block devices.
It does not need a daemon on the same host.

%package csi
Summary:        Replicated block store (Kubernetes CSI driver)
Requires:       oxbow-client = %{version}-%{release}
Requires:       e2fsprogs util-linux
Recommends:     cryptsetup nfs-ganesha-vfs nvme-cli oxbow xfsprogs

%description csi
The Container Storage Interface driver of Oxbow. It runs next to oxbowd on each
Kubernetes node.

%package tools
Summary:        Replicated block store (load generator and simulator)

%description tools
A load generator that verifies its data, and a deterministic cluster simulator
with fault injection.

%prep
%setup -q

%build
%{?set_build_flags}
# The web console's library is fetched from npm's registry. "rpmbuild --without console" needs neither a network nor esbuild.
export OXBOW_CONSOLE=%{?with_console:required}%{!?with_console:no}
meson setup --prefix=%{_prefix} --buildtype=plain -Db_pie=true -Dwerror=false obj
scripts/optimise obj
ninja -C obj %{?_smp_mflags} cmd/oxbowd cmd/oxbow cmd/oxbow-bench cmd/oxbow-sim cmd/oxbow-csi cmd/kubectl-oxbow

%install
meson install -C obj --no-rebuild --destdir %{buildroot}
install -D -m 644 dist/group.conf %{buildroot}%{unitdir}/oxbowd.service.d/group.conf
install -D -m 644 debian/oxbow.oxbowd.default %{buildroot}%{_sysconfdir}/default/oxbowd

# The file follows these lines. The client has it too, because the earlier oxbow is needed to remove an obstacle.
%pre -f dist/oxbow-upgrade-check
getent group oxbow >/dev/null || groupadd --system oxbow

%pre client -f dist/oxbow-upgrade-check

%post
[ "$1" != 1 ] || systemctl -q enable oxbowd.service || :
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# The daemon that runs is not replaced by one that would refuse its options. systemd reads them, as it will for the service.
	said=$(mktemp -p /run oxbowd-check.XXXXXX) refusal=
	systemd-run --quiet --collect --service-type=oneshot -p "Environment=$(systemctl show -p Environment --value oxbowd)" \
		-p EnvironmentFile=-/etc/default/oxbowd -p StandardOutput=null -p "StandardError=file:$said" \
		%{_bindir}/oxbowd --routes '$OXBOWD_OPTIONS' 2>/dev/null || refusal=$(cat "$said")
	rm -f "$said"
	if [ -n "$refusal" ]; then
		echo "$refusal" >&2
		echo "oxbow: the daemon was not restarted, because the new one refuses its options." \
			"Correct /etc/default/oxbowd now, and run 'systemctl restart oxbowd'. Until then the daemon cannot start again." >&2
		exit 1
	fi
	if [ "$1" = 1 ]; then systemctl start oxbowd.service; else systemctl try-restart oxbowd.service; fi
fi || :

# Pools and /var/lib/oxbow may be data, and are never deleted. oxbowd starts oxbow-etcd, and leaves it running across upgrades.
%preun
if [ "$1" = 0 ]; then
	if used=$(timeout 20 oxbow --quiet volume clients 2>/dev/null | sort -u | paste -sd' ') && [ -n "$used" ]; then
		echo "oxbow: WARNING: the daemon stops while these volumes have clients: $used." \
			"A client that depends on this node waits or gets I/O errors. To serve it again, install oxbow again." >&2
	fi
	systemctl -q disable oxbowd.service oxbow-metrics.socket
	for unit in oxbow-metrics.socket oxbowd.service oxbow-etcd.service; do systemctl stop $unit 2>/dev/null; done
fi || :

%post client
systemctl -q enable oxbow-shutdown.service || :
%{_prefix}/libexec/oxbow/oxbow-host-filters add || :
[ "$1" != 1 ] || { systemctl -q enable oxbow-attach.service oxbow-paths.service; [ ! -d /run/systemd/system ] || systemctl start oxbow-paths.service; } || :
[ ! -d /run/systemd/system ] || { systemctl daemon-reload; systemctl try-restart oxbow-attachments.service oxbow-paths.service; } || :

# Earlier releases lack this service, so nobody has chosen to disable it. $1 is 0 in a downgrade.
%triggerun client -- %{name}-client < 0.4.0~
[ "$1" = 0 ] || { systemctl -q enable oxbow-paths.service; [ ! -d /run/systemd/system ] || systemctl start oxbow-paths.service; } || :

%preun client
if [ "$1" = 0 ]; then
	if attached=$(ls -m /dev/oxbow 2>/dev/null) && [ -n "$attached" ]; then
		echo "oxbow-client: WARNING: these volumes stay attached: $attached. They no longer follow changes of the cluster," \
			"and do not return after a reboot. To detach them, install oxbow-client again and run 'oxbow detach'." >&2
	fi
	%{_prefix}/libexec/oxbow/oxbow-host-filters remove
	systemctl -q disable oxbow-attach.service oxbow-attachments.service oxbow-paths.service oxbow-shutdown.service
	systemctl stop oxbow-attachments.service oxbow-paths.service
fi || :

%post csi
[ "$1" != 1 ] || systemctl -q enable oxbow-csi.service || :
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if [ "$1" = 1 ]; then systemctl start oxbow-csi.service; else systemctl try-restart oxbow-csi.service; fi
fi || :

%preun csi
[ "$1" != 0 ] || { systemctl -q disable oxbow-csi.service; systemctl stop oxbow-csi.service; } || :

%files
%license LICENSE
%doc README.md
%config(noreplace) %{_sysconfdir}/default/oxbowd
%{_bindir}/oxbowd
%{unitdir}/oxbowd.service
%{unitdir}/oxbowd.service.d
%{unitdir}/oxbow-metrics.socket
%{unitdir}/oxbow-metrics@.service
%{_mandir}/man8/oxbowd.8*
%dir %{_datadir}/oxbow
%{_datadir}/oxbow/oxbow-alerts.yml
%{_datadir}/oxbow/oxbow-grafana.json

%files client
%license LICENSE
%{_bindir}/kubectl-oxbow
%{_bindir}/oxbow
%config(noreplace) %{_sysconfdir}/libvirt/hooks/qemu.d/oxbow
%{unitdir}/oxbow-attach.service
%{unitdir}/oxbow-attachments.service
%{unitdir}/oxbow-paths.service
%{unitdir}/oxbow-shutdown.service
%{_prefix}/lib/udev/rules.d/*-oxbow*.rules
%{_prefix}/libexec/oxbow
%{_datadir}/bash-completion/completions/oxbow
%{_datadir}/fish/vendor_completions.d/oxbow.fish
%{_datadir}/zsh/site-functions/_oxbow
%{_mandir}/man1/oxbow.1*

%files csi
%{_bindir}/oxbow-csi
%{_prefix}/lib/oxbow
%{unitdir}/oxbow-csi.service
%{_mandir}/man1/oxbow-csi.1*
%dir %{_datadir}/oxbow
%{_datadir}/oxbow/kubernetes.yaml

%files tools
%license LICENSE
%{_bindir}/oxbow-bench
%{_bindir}/oxbow-sim
%{_mandir}/man1/oxbow-bench.1*
%{_mandir}/man1/oxbow-sim.1*

%changelog
* Fri Jan 08 2027 Oxbow developers <oxbow@packages.invalid> - 0.5.0-1
- Fixes faults of 0.4.0: a hang when pools fill up together, a token with the
  role attach that revealed other hosts' secrets, and claims that came up
  empty. Upgrade soon, one node at a time, and read the release notes first.
- Restore to any time, and a second site that stays seconds behind.
- Faster long reads in a used pool, and commits that take less CPU time.
- Warnings without Prometheus, undo of a revert, and examples in the help.
- A day after the last node is upgraded, pools begin to store a better
  checksum, and 0.4.0 then refuses them.

* Mon Jan 04 2027 Oxbow developers <oxbow@packages.invalid> - 0.4.0-1
- Fixes faults by which 0.3.0 and earlier releases could lose flushed data.
  Upgrade soon, one node at a time, and read the release notes first.
- New clusters get pool format 4, which never overwrites a live block, safe
  defaults for replicas, and a trash. Upgraded clusters keep their format and
  their defaults.
- Volumes serve while they recover, and rebuilds and scrubs resume.
- Notifications, a kubectl plugin, restores of single files, and attaching
  through the kernel's NBD driver.
- oxbow-client starts the new service oxbow-paths, and adds a filter to
  /etc/lvm/lvmlocal.conf. oxbowd gains CAP_SYS_RAWIO, for smartctl.
