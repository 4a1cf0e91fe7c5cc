---
- name: Install the packages
  when: godocker_host.versions != [godocker_version] * 2
  block:
    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: "{{ godocker_dir }}/{{ (item | basename).split('_')[0] }}.deb"
        mode: "0644"
      loop: "{{ godocker_debs }}"

    # The module apt gives files to dpkg, and would install Docker only with python3-apt. A broken source of the host is no reason to stop.
    - name: Run apt-get # noqa: command-instead-of-module
      ansible.builtin.shell:
        cmd: >-
          apt-get update --quiet -o Acquire::Retries=0;
          apt-get install --yes --quiet --no-remove {{ '--no-install-recommends' if godocker_host.node else '--install-recommends' }}
          -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confold ./godocker-agent.deb ./godocker-client.deb
        chdir: "{{ godocker_dir }}"
      environment: "{{ {'DEBIAN_FRONTEND': 'noninteractive', 'NEEDRESTART_SUSPEND': '1'} | combine(godocker_apt_proxy if godocker_proxy else {}) }}"
      changed_when: true
      vars:
        godocker_apt_proxy:
          http_proxy: "{{ godocker_proxy }}"
          https_proxy: "{{ godocker_proxy }}"
          no_proxy: "{{ godocker_direct | join(',') }}"

- name: Write goagent.toml
  ansible.builtin.template:
    src: goagent.toml.j2
    dest: /etc/godocker/goagent.toml
    mode: "0644"
    backup: "{{ godocker_host.config is search('(?m)^ *[a-z]') }}"
    validate: goagent --config %s package cluster-versions
  register: godocker_written
