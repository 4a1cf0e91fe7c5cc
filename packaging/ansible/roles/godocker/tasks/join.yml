---
- name: Join the cluster
  when: inventory_hostname != godocker_contact
  block:
    - name: Create a join token
      delegate_to: "{{ godocker_contact }}"
      ansible.builtin.command: "{{ godocker_goctl }} admin join-token create --role {{ 'head' if godocker_is_head else 'worker' }}"
      register: godocker_token
      changed_when: true
      failed_when: false
      no_log: true

    - name: Join with the token
      when: godocker_token.rc == 0
      throttle: 1
      ansible.builtin.command:
        cmd: goagent join --no-check -
        stdin: "{{ godocker_token.stdout }}"
      register: godocker_join
      changed_when: true
      failed_when: false
      no_log: true

    - name: Show why the node has not joined
      when: godocker_token.rc != 0 or godocker_join.rc != 0
      ansible.builtin.fail:
        msg: >-
          {{ godocker_token.stderr if godocker_token.rc != 0 else godocker_join.stderr }}.
          If this machine replaces a node of its name, first use goctl admin node remove, or goctl admin head remove.

- name: Read the name of the node
  ansible.builtin.import_tasks: examine.yml

- name: Wait for the node
  ansible.builtin.import_tasks: wait.yml
