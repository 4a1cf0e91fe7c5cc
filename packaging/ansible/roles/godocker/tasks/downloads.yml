---
# The package has no service, so it is installed on running heads too.

- name: Copy the package with the clients for laptops
  ansible.builtin.copy:
    src: "{{ godocker_downloads_deb }}"
    dest: "{{ godocker_dir }}/godocker-downloads.deb"
    mode: "0644"

- name: Install the clients for laptops # noqa: command-instead-of-module
  ansible.builtin.command:
    cmd: apt-get install --yes --quiet --no-remove -o DPkg::Lock::Timeout=600 ./godocker-downloads.deb
    chdir: "{{ godocker_dir }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
    NEEDRESTART_SUSPEND: "1"
  changed_when: true
