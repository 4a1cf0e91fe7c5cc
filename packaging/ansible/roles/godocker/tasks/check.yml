---
# Refuses what would split the cluster or lose settings, before anything is changed.

- name: Require one cluster
  ansible.builtin.assert:
    that: godocker_clusters | unique | length <= 1
    fail_msg: "The hosts belong to different clusters. List only those of one: {{ dict(godocker_nodes | zip(godocker_clusters)) }}"
    quiet: true
  vars:
    godocker_clusters: "{{ godocker_nodes | map('extract', hostvars, ['godocker_host', 'node', 'cluster']) | list }}"

- name: Choose the head that administers the cluster
  ansible.builtin.set_fact:
    godocker_listed: "{{ ansible_play_hosts_all }}"
    godocker_is_new: "{{ godocker_nodes | length == 0 }}"
    godocker_contact: "{{ (godocker_known if godocker_nodes else godocker_reached_heads) | first | default('') }}"
  vars:
    godocker_known: >-
      {{ godocker_reached_heads | select('in', godocker_nodes) | map('extract', hostvars) | selectattr('godocker_host.has_password')
         | sort(attribute='godocker_host.is_running', reverse=true) | map(attribute='inventory_hostname') | list }}

- name: Require enough heads to know that there is no cluster yet
  when: godocker_is_new
  ansible.builtin.assert:
    that:
      - groups.heads[0] in godocker_reached_heads
      - 2 * (godocker_reached_heads | length) > groups.heads | length
    fail_msg: >-
      No cluster is created, because there may be one on {{ groups.heads | reject('in', godocker_reached_heads) | join(', ') }}.
      Run this again when the first head and a majority of the heads can be reached.
    quiet: true

- name: Require all hosts for a new cluster
  when: godocker_is_new
  ansible.builtin.assert:
    that: ansible_limit is not defined
    fail_msg: No cluster is created with --limit, because the other hosts may belong to one.
    quiet: true

- name: Require hosts without an earlier cluster
  when: godocker_is_new
  ansible.builtin.assert:
    that: godocker_used | length == 0
    fail_msg: >-
      No cluster is created, because one has run on {{ godocker_used | join(', ') }}. Mount its data directory, or name that as node.data_dir
      in godocker_config. To start afresh, delete {{ godocker_dir }} there.
    quiet: true
  vars:
    godocker_used: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('godocker_host.applied') | map(attribute='inventory_hostname') | list }}"

- name: Require a data directory without remains
  ansible.builtin.assert:
    that: not godocker_host.has_remains | default(false)
    fail_msg: "{{ godocker_data_dir }} has the state of a head, but no node.json. If its creation was interrupted, move the directory away."
    quiet: true

- name: Require a head of the cluster
  ansible.builtin.assert:
    that: godocker_contact != ''
    fail_msg: >-
      {{ godocker_nodes | join(', ') }} belong to a cluster, but none of its heads with {{ godocker_dir }}/password was reached.
      Start one. For a cluster that was installed by hand, see admin/ansible.md. If all heads are lost, restore a backup.
    quiet: true

- name: Require a listed host for the notebooks
  ansible.builtin.assert:
    that: godocker_notebook_host in groups.heads + groups.workers | default([]) + ['']
    fail_msg: "godocker_notebook_host is {{ godocker_notebook_host }}, which is neither below [heads] nor below [workers]."
    quiet: true

- name: Require a host for the notebooks that runs jobs
  when: godocker_users | bool and inventory_hostname == godocker_notebook_host
  ansible.builtin.assert:
    that: godocker_runs_jobs | bool
    fail_msg: "{{ inventory_hostname }} runs no jobs, so no notebook could start. Set godocker_notebook_host to a host that does."
    quiet: true

- name: Require the role with which the node has joined
  ansible.builtin.assert:
    that: godocker_host.node.head | default(godocker_is_head) == godocker_is_head
    fail_msg: "{{ inventory_hostname }} has joined with another role. Move it back in the list, or remove and reset it: see admin/nodes.md."
    quiet: true

- name: Require the data directory with which the node has joined
  ansible.builtin.assert:
    that: godocker_host.node | length > 0 or not godocker_host.is_running
    fail_msg: "goagent runs, but {{ godocker_data_dir }} has no node. Set node.data_dir in godocker_config to the directory that it uses."
    quiet: true

- name: Require a configuration that may be replaced
  ansible.builtin.assert:
    that: godocker_config_mark in godocker_host.config or godocker_host.config is not search('(?m)^ *[a-z]')
    fail_msg: "/etc/godocker/goagent.toml has settings of its own. Copy them into godocker_config, and add the line '{{ godocker_config_mark }}'."
    quiet: true

- name: Require a Docker that is not the snap
  when: not godocker_host.node
  ansible.builtin.assert:
    that: not godocker_host.has_docker_snap
    fail_msg: >-
      {{ inventory_hostname }} has Docker from the snap, which cannot run jobs. Installing docker.io beside it would hide its containers
      and images. Save what you need of them, run `snap disable docker` or `snap remove docker`, and run this again.
    quiet: true

- name: Require all hosts for the ports of a new node
  when: godocker_open_ports | bool and not godocker_host.node
  ansible.builtin.assert:
    that: ansible_limit is not defined
    fail_msg: "With godocker_open_ports, {{ inventory_hostname }} cannot join with --limit, because all other nodes need a rule for it."
    quiet: true

- name: Require a valid proxy
  ansible.builtin.assert:
    that:
      - godocker_proxy is match('(https?://[][A-Za-z0-9._:-]+/?)?$')
      - godocker_no_proxy is string and godocker_no_proxy is match(' *([A-Za-z0-9._:/*-]* *(, *|$))*$')
      - "'://' not in godocker_no_proxy"
    fail_msg: godocker_proxy must be http://HOST:PORT without a password, and godocker_no_proxy hosts, domains and networks with commas between them.
    quiet: true

- name: Require one version of the packages
  ansible.builtin.assert:
    that: godocker_debs | map('basename') | map('regex_replace', '_.*', '') | list == ['godocker-agent', 'godocker-client']
      and ('_' ~ godocker_version ~ '_') in (godocker_debs[1] | basename)
    fail_msg: >-
      {{ godocker_package_dir }} must have one godocker-agent_*_{{ godocker_host.architecture }}.deb and its godocker-client, but has
      {{ godocker_debs | map('basename') | join(', ') or 'none' }}. Put them there, or set godocker_packages.
    quiet: true
