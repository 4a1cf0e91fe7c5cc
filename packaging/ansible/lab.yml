---
# Sets up a lab, adds nodes to it, and upgrades it. The manual is docs/src/admin/ansible.md.
#
#   ansible-playbook -i hosts lab.yml

- name: Check the list of hosts
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Require a head
      ansible.builtin.assert:
        that: groups.heads | default([]) | length > 0
        fail_msg: "No head is listed: name a file with -i that has host names below [heads], saved without a byte order mark."
        quiet: true

- name: Examine the hosts and prepare them
  hosts: "~^(heads|workers)$"
  gather_facts: false
  become: true
  tasks:
    - name: Run the tasks of the role
      ansible.builtin.import_role:
        name: godocker
        tasks_from: main

- name: Update the nodes one at a time
  hosts: "{{ groups.workers | default([]) + groups.heads | default([]) }}"
  gather_facts: false
  become: true
  serial: 1
  tasks:
    - name: Run the tasks of the role
      ansible.builtin.import_role:
        name: godocker
        tasks_from: update

- name: Join new nodes, and make the cluster ready for users
  hosts: "~^(heads|workers)$"
  gather_facts: false
  become: true
  tasks:
    - name: Run the tasks of the role
      ansible.builtin.import_role:
        name: godocker
        tasks_from: finish
