# Packs the files that packaging/package.sh has staged. That script defines the macros in lower case
# that begin with godocker_.

%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name:           godocker
Version:        %{godocker_version}
Release:        1
Summary:        Batch scheduler for containers
License:        Apache-2.0
Group:          Applications/System
Packager:       %{godocker_maintainer}

%description
GO-Docker runs the batch jobs of many users in containers on a cluster.

%package agent
Summary:        Batch scheduler for containers: node daemon
Group:          System Environment/Daemons
Requires:       dbus
Requires(post): systemd
Requires(preun): systemd
Recommends:     godocker-client, e2fsprogs, tzdata

%description agent
GO-Docker runs the batch jobs of many users in containers on a cluster.
This package contains goagent, which runs on every node.

%package client
Summary:        Batch scheduler for containers: command line client
Group:          Applications/System

%description client
GO-Docker runs the batch jobs of many users in containers on a cluster.
This package contains goctl, the command line client, and the documentation.

%package slurm
Summary:        Batch scheduler for containers: Slurm commands
Group:          Applications/System
BuildArch:      noarch
Requires:       godocker-client >= %{version}
Conflicts:      slurm

%description slurm
GO-Docker runs the batch jobs of many users in containers on a cluster.
This package contains sbatch, squeue and other commands as links to goctl.

%if %{godocker_downloads}
%package downloads
Summary:        Batch scheduler for containers: clients for download
Group:          Applications/System
BuildArch:      noarch
AutoReqProv:    no

%description downloads
GO-Docker runs the batch jobs of many users in containers on a cluster.
This package contains goctl for Linux, Windows and macOS, which heads offer.
%endif

%install
mkdir -p %{buildroot}
cp --archive --link %{godocker_stage}/godocker-*/. %{buildroot}

%pre agent
#FUNCTIONS check_release#
if [ "$1" -gt 1 ]; then
    check_release
fi

%post agent
#FUNCTIONS is_running reload_units may_restart restart_with print_first_step#
systemd-sysusers godocker.conf
reload_units
if [ "$1" = 1 ]; then
    print_first_step
elif may_restart; then
    restart_with systemctl
fi

%preun agent
#FUNCTIONS is_running stop_for_removal#
if [ "$1" = 0 ]; then
    stop_for_removal
fi

%postun agent
#FUNCTIONS reload_units report_remaining_data#
if [ "$1" = 0 ]; then
    reload_units
    report_remaining_data
fi

%files agent
%dir /etc/godocker
%dir /etc/godocker/identity
%dir /etc/godocker/scheduler
%config(noreplace) /etc/godocker/goagent.toml
%config(noreplace) /etc/pam.d/godocker
/usr/bin/goagent
/usr/lib/firewalld/services/godocker.xml
/usr/lib/systemd/system/goagent.service
/usr/lib/systemd/system/godocker-.slice.d
/usr/lib/systemd/system/godocker-shutdown.service
/usr/lib/systemd/system/godocker.slice
/usr/lib/sysusers.d/godocker.conf
/usr/share/bash-completion/completions/goagent
/usr/share/fish/vendor_completions.d/goagent.fish
/usr/share/godocker
/usr/share/man/man1/goagent*
/usr/share/zsh/site-functions/_goagent
%license /usr/share/licenses/godocker-agent

%files client
/usr/bin/goctl
/usr/share/bash-completion/completions/goctl
/usr/share/fish/vendor_completions.d/goctl.fish
/usr/share/godocker-client
/usr/share/man/man1/goctl*
/usr/share/zsh/site-functions/_goctl
%doc /usr/share/doc/godocker
%license /usr/share/licenses/godocker-client

%files slurm
/usr/bin/s*
/usr/share/man/man1/s*
/usr/share/man/man1/godocker-slurm.1.gz
%license /usr/share/licenses/godocker-slurm

%if %{godocker_downloads}
%files downloads
/usr/share/godocker-downloads
%license /usr/share/licenses/godocker-downloads
%endif

%changelog
* %{godocker_date} %{godocker_maintainer} - %{godocker_version}-1
- See /usr/share/doc/godocker/CHANGELOG.md.
