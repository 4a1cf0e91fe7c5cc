---
# Does all that restarts no node, and creates the cluster if there is none.

- name: Require known variables
  ansible.builtin.assert:
    that: godocker_unknown | length == 0
    fail_msg: "{{ godocker_unknown | join(', ') }}: no variable of this role. See the table in admin/ansible.md."
    quiet: true
  vars:
    godocker_unknown: >-
      {{ hostvars[inventory_hostname] | select('match', 'godocker_')
         | reject('in', lookup('file', role_path ~ '/defaults/main.yml') | from_yaml) | list }}

- name: Require sections in godocker_config
  ansible.builtin.assert:
    that: godocker_configs | reject('mapping') | list == [] and godocker_sections.values() | reject('mapping') | list == []
    fail_msg: godocker_config and godocker_host_config must map the sections of goagent.toml to their keys. See admin/ansible.md.
    quiet: true

- name: Ask who has logged in
  become: false
  ansible.builtin.command: id -u
  register: godocker_uid
  check_mode: false
  changed_when: false

- name: Do without sudo as root, since a fresh Debian has none
  when: godocker_uid.stdout == '0' and not ansible_become | default(false)
  ansible.builtin.set_fact:
    ansible_become: false

- name: Examine the hosts
  ansible.builtin.import_tasks: examine.yml

- name: Check the hosts
  ansible.builtin.import_tasks: check.yml

- name: Warn of hosts without a role
  run_once: true # noqa: run-once[task]
  when: godocker_others | length > 0
  ansible.builtin.debug:
    msg: "WARNING: left out, because they are neither below [heads] nor below [workers]: {{ godocker_others | join(', ') }}"
  vars:
    godocker_others: "{{ groups.all | reject('in', groups.heads + groups.workers | default([])) | list }}"

- name: Say what a real run would do
  when: ansible_check_mode
  ansible.builtin.debug:
    msg: >-
      {{ 'would join' if not godocker_host.node else 'would be started' if not godocker_host.is_running
         else 'would be updated' if godocker_is_outdated else 'is up to date' }}

- name: End a run that only checks
  when: ansible_check_mode
  ansible.builtin.meta: end_host

- name: Create the directories of the role
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: directory
    mode: "{{ item.mode }}"
  loop:
    - { path: "{{ godocker_dir }}", mode: "0700" }
    - { path: "{{ godocker_tools_dir }}", mode: "0755" }

# A node that does not run may lack just the corrected settings.
- name: Install on new hosts and stopped nodes
  when: not godocker_host.is_running
  ansible.builtin.include_tasks: install.yml

- name: Let jobs survive a restart of Docker
  when: godocker_live_restore | bool
  ansible.builtin.import_tasks: docker.yml

- name: Let Docker pull through the proxy
  when: godocker_proxy != '' or godocker_host.has_docker_proxy
  ansible.builtin.include_tasks: proxy.yml

- name: Let the nodes reach each other
  when: godocker_open_ports | bool
  ansible.builtin.include_tasks: firewall.yml

- name: Provide the tools for environments
  ansible.builtin.import_tasks: tools.yml

- name: Prepare the heads
  when: godocker_is_head
  ansible.builtin.include_tasks: heads.yml

- name: Let the heads offer goctl for laptops
  when: godocker_is_head and godocker_downloads_deb != '' and godocker_host.downloads_version != godocker_version
  ansible.builtin.include_tasks: downloads.yml

# Without waiting, since a head needs the others.
- name: Start stopped nodes
  when: godocker_host.node | length > 0 and not godocker_host.is_running
  ansible.builtin.systemd:
    name: goagent
    enabled: true
    state: restarted
    no_block: true

- name: Check the requirements of new hosts
  when: not godocker_host.node
  ansible.builtin.command: goagent check
  register: godocker_check
  changed_when: false

- name: Record that a new node has run no job
  when: not godocker_host.node and godocker_runs_jobs | bool
  ansible.builtin.copy:
    content: ""
    dest: "{{ godocker_dir }}/untried"
    mode: "0600"

- name: Create the cluster, and log in
  when: inventory_hostname == godocker_contact
  ansible.builtin.include_tasks: create.yml

- name: Require that login
  ansible.builtin.assert:
    that: godocker_contact in ansible_play_hosts
    fail_msg: "Nothing more can be done, because {{ godocker_contact }} has failed: see its error above."
    quiet: true
