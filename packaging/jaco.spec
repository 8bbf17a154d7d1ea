# The RPM package. `dist.sh` defines jaco_version and jaco_tree, the folder with all files.
Name: jaco
Version: %{jaco_version}
Release: 1
Summary: Container orchestrator for a handful of Docker hosts
License: Apache-2.0
Requires: nftables, iptables, iproute, iproute-tc, shadow-utils
Recommends: (docker-ce or moby-engine or docker), ca-certificates
Suggests: git-core

%description
JACO makes one cluster out of Docker hosts and runs compose files on it.

# Omit the build time and host. The programs are already stripped.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

%install
cp -a %{jaco_tree}/. %{buildroot}
# These distributions use /usr/lib; `/lib` is a link there.
mv %{buildroot}/lib/systemd/system %{buildroot}/usr/lib/systemd/
rmdir %{buildroot}/lib/systemd %{buildroot}/lib
mv %{buildroot}/usr/share/zsh/vendor-completions %{buildroot}/usr/share/zsh/site-functions
sed -i 's,^lib/,usr/lib/,; s,vendor-completions,site-functions,' %{buildroot}/usr/lib/jaco/files

%files
%defattr(-,root,root)
%config(noreplace) /etc/jaco/jacod.yaml
/usr/bin/jaco
/usr/bin/jacod
/usr/lib/jaco
/usr/lib/sysctl.d/10-jaco.conf
/usr/lib/systemd/network/05-jaco.network
/usr/lib/systemd/system/jaco.*
/usr/lib/tmpfiles.d/jaco.conf
/usr/share/bash-completion/completions/jaco
%doc /usr/share/doc/jaco
/usr/share/fish/vendor_completions.d/jaco.fish
/usr/share/man/man1/jaco*
/usr/share/zsh/site-functions/_jaco

%post
/usr/lib/jaco/setup.sh install

%preun
# The argument is the number of remaining versions, so an upgrade stops nothing.
[ "$1" != 0 ] || /usr/lib/jaco/setup.sh stop
