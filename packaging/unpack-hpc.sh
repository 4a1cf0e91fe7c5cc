#!/usr/bin/env bash
# Unpacks Debian's Slurm and Environment Modules to GODOCKER_CACHE/hpc, unless they are there.
#
# Installing the packages would enable servers, put another sbatch on the PATH, and remove Lmod.
set -euo pipefail
source "$(dirname "$0")/env.sh"

prefix=$GODOCKER_CACHE/hpc
[ ! -e "$prefix/complete" ] || exit 0
rm -rf "$prefix"
mkdir -p "$prefix"
cd "$prefix"
apt-get download --quiet -o APT::Sandbox::User=root \
    slurmctld slurmd slurm-client slurm-wlm-basic-plugins environment-modules
for package in ./*.deb; do
    dpkg --extract "$package" .
    rm "$package"
done
ln -s "usr/lib/$(uname -m)-linux-gnu/slurm-wlm" plugins
for program in usr/sbin/slurm{ctld,d,stepd}-wlm usr/bin/s{batch,run,queue,cancel,control,info}; do
    patchelf --set-rpath "$prefix/plugins" "$program"
done
touch complete
