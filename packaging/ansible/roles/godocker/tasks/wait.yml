---
- name: Wait until the service runs, or else see journalctl -u goagent
  ansible.builtin.shell: timeout 600 systemctl start goagent && goagent --version
  register: godocker_release
  changed_when: false

- name: Wait until the node is ready, or else see goctl nodes
  delegate_to: "{{ godocker_contact }}"
  ansible.builtin.command: "{{ godocker_goctl }} admin upgrade status -o json"
  register: godocker_status
  until: >-
    godocker_status.rc == 0 and (godocker_status.stdout | from_json).nodes | selectattr('name', '==', godocker_host.node.name)
    | selectattr('status', '==', 'ready') | selectattr('version', '==', godocker_release.stdout.split()[1]) | list | length == 1
  retries: 60
  changed_when: false

- name: Record what the node runs
  ansible.builtin.copy:
    content: "{{ godocker_target }}"
    dest: "{{ godocker_dir }}/applied"
    mode: "0600"
