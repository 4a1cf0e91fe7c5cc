---
- name: Wait until the quorum can do without this node
  ansible.builtin.command: goagent package check-restart --wait 120
  changed_when: false

- name: Install the packages and the configuration
  ansible.builtin.import_tasks: install.yml

- name: Check that the package has restarted the service
  ansible.builtin.shell: test "/proc/$(systemctl show --value --property MainPID goagent)/exe" -ef /usr/bin/goagent
  register: godocker_program
  changed_when: false
  failed_when: false

# The record tells of a file that an interrupted run has written.
- name: Restart the service
  when: godocker_program.rc != 0 or godocker_written is changed or not godocker_host.applied.endswith(godocker_target.split()[1])
  ansible.builtin.command: timeout 600 systemctl restart goagent
  changed_when: true
