---
# For a play with `serial: 1`, which ends at the first node that fails.

- name: Update a node
  when: not ansible_check_mode and godocker_host.node | length > 0 and (godocker_is_outdated or not godocker_host.is_running)
  block:
    - name: Restart a running node
      when: godocker_host.is_running
      ansible.builtin.include_tasks: restart.yml

    - name: Wait for the node
      ansible.builtin.include_tasks: wait.yml
