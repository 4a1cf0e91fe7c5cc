#!/usr/bin/env bash
# Unpacks packages of any suite of Debian, without their dependencies. Installs nothing, and leaves
# the package lists of the system as they are.
#
#   packaging/unpack-debian.sh SUITE DIR PACKAGE…
set -euo pipefail

suite=$1
mkdir -p "$2/download"
cd "$2/download"
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
# shellcheck disable=SC2016 # placeholders of apt
mirror=$(apt-get indextargets --format '$(LABEL) $(REPO_URI)' |
    awk '$1 == "Debian" && NF == 2 { uri = $2 } END { print uri }')
mkdir -p lists/partial cache/archives/partial empty
: >status
echo "deb [signed-by=$keyring] ${mirror:-http://deb.debian.org/debian} $suite main" >list
options=(-o "Dir::Etc::sourcelist=$PWD/list" -o "Dir::Etc::sourceparts=$PWD/empty"
    -o "Dir::State::lists=$PWD/lists" -o "Dir::State::status=$PWD/status"
    -o "Dir::Cache=$PWD/cache" -o APT::Sandbox::User=root -o Acquire::Languages=none)
apt-get -qq "${options[@]}" update
apt-get -qq "${options[@]}" download "${@:3}"
for package in ./*.deb; do
    dpkg --extract "$package" ..
done
cd ..
rm -rf download
