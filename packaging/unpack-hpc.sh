#!/usr/bin/env bash
# Unpacks Debian's Slurm, its database and Environment Modules to GODOCKER_CACHE/hpc.
#
# Installing the packages would enable servers, put another sbatch on the PATH, and remove Lmod.
set -euo pipefail
source "$(dirname "$0")/env.sh"

prefix=$GODOCKER_CACHE/hpc
version=$(cksum <"$0")
[ "$(cat "$prefix/complete" 2>/dev/null)" != "$version" ] || exit 0
rm -rf "$prefix"
mkdir -p "$prefix"
cd "$prefix"
apt-get download --quiet -o APT::Sandbox::User=root \
    slurmctld slurmd slurm-client slurm-wlm-basic-plugins environment-modules \
    slurmdbd slurm-wlm-mysql-plugin mariadb-server-core libmariadb3 liburing2 libpmem1 \
    libndctl6 libdaxctl1 libkmod2 libnuma1
for package in ./*.deb; do
    dpkg --extract "$package" .
    rm "$package"
done
ln -s "usr/lib/$(uname -m)-linux-gnu/slurm-wlm" plugins
# The daemons recognize themselves by their names.
for program in usr/sbin/*-wlm; do
    mv "$program" "${program%-wlm}"
done
for program in usr/sbin/slurm{ctld,d,stepd,dbd} \
    usr/bin/s{batch,run,queue,cancel,control,info,acct}; do
    patchelf --set-rpath "$prefix/plugins" "$program"
done
echo "$version" >complete
