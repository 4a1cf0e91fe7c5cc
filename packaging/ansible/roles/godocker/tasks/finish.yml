---
- name: End a run that only checks
  when: ansible_check_mode
  ansible.builtin.meta: end_host

- name: Add the new nodes
  when: not godocker_host.node
  ansible.builtin.include_tasks: join.yml

- name: Make the cluster ready for users
  when: inventory_hostname == godocker_contact and godocker_users | bool
  ansible.builtin.include_tasks: users.yml

- name: Try the new nodes
  when: godocker_host.is_untried and godocker_trial_seconds | int > 0 and godocker_contact in ansible_play_hosts
  ansible.builtin.include_tasks: trial.yml

- name: Finish on one head
  when: inventory_hostname == godocker_contact
  block:
    - name: Ask for the health of the cluster
      ansible.builtin.command: "{{ godocker_goctl | replace('--quiet', '') }} admin health"
      register: godocker_health
      changed_when: false
      failed_when: false

    - name: Report
      ansible.builtin.debug:
        msg: "{{ godocker_health.stdout_lines + godocker_health.stderr_lines + godocker_notes }}"
      vars:
        godocker_notes:
          - The cluster is at https://{{ godocker_address }}:{{ godocker_port }}.
          - The first login is in {{ godocker_dir }}/first-login.txt on the first head.
          - Keep a copy of /etc/godocker/backup.passphrase outside the cluster. No backup opens without it.

- name: Show what goagent check has found on new hosts
  when: godocker_check is not skipped
  ansible.builtin.debug:
    msg: "{{ godocker_check.stdout_lines | reject('match', '√') | list }}"

- name: Warn of backups on the disk of the data
  when: godocker_is_head and godocker_host.has_one_disk
  ansible.builtin.debug:
    msg: >-
      WARNING: {{ godocker_settings.backup.dir }} is on the disk of the cluster's data, and would be lost with it.
      Set godocker_backup_dir to a directory on another disk or on a file server.

- name: Warn of a passphrase that opens only some backups # noqa: no-handler
  when: godocker_passphrase.changed | default(false)
  ansible.builtin.debug:
    msg: >-
      WARNING: /etc/godocker/backup.passphrase differs from that of {{ godocker_contact }}. Keep a copy of both,
      or delete this one once you no longer need the backups of this head, and run this again.

- name: Name the nodes that run no job
  when: godocker_trial_failure is defined
  ansible.builtin.debug:
    msg: "ERROR: {{ godocker_trial_failure }}"

- name: Name the hosts that are left
  when: inventory_hostname == godocker_contact and godocker_left | length > 0
  ansible.builtin.fail:
    msg: "Not reached, or failed: {{ godocker_left | join(', ') }}. All others are set up. Run the same command again to continue."
  vars:
    godocker_left: "{{ godocker_listed | reject('in', ansible_play_hosts) | list }}"

- name: Require a cluster that runs jobs
  when: inventory_hostname == godocker_contact and godocker_health.rc > 1
  ansible.builtin.fail:
    msg: The cluster cannot run jobs. Follow the report above.

- name: Require a first job on each new node
  when: godocker_trial_failure is defined
  ansible.builtin.fail:
    msg: "{{ inventory_hostname }} has not run its first job: see the error above. Correct that, and run the same command again."
