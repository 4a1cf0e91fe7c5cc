---
# Runs a job on a node that has joined. The file `untried` stays until the node is known to run jobs.

- name: Try a job on the node
  delegate_to: "{{ godocker_contact }}"
  block:
    - name: Read the nodes and the default image
      ansible.builtin.command: "{{ godocker_goctl }} {{ item }} -o json"
      loop: [nodes, admin health]
      register: godocker_cluster
      changed_when: false
      failed_when: godocker_cluster.stdout == ""

    # A node without images turns the default image off.
    - name: Choose the image and the deadline of the job
      ansible.builtin.set_fact:
        godocker_deadline: "{{ now().timestamp() | int + godocker_trial_seconds | int }}"
        godocker_needs_image: >-
          {{ godocker_without_images | select('==', godocker_host.node.name) | list == []
             and ('default_image' in godocker_advice or godocker_without_images | length > 0) }}
      vars:
        godocker_without_images: >-
          {{ godocker_cluster.results[0].stdout | from_json | selectattr('runtime', '==', 'process') | map(attribute='name') | list }}
        godocker_advice: "{{ (godocker_cluster.results[1].stdout | from_json).advice | default([]) | map(attribute='check') | list }}"

    - name: Submit the job
      ansible.builtin.command: >-
        {{ godocker_goctl }} submit --name trial --cpu 0.1 --mem 64M --time 5m --only-nodes {{ godocker_host.node.name | quote }}
        {{ '--image ' ~ godocker_default_image | quote if godocker_needs_image | bool else '' }} -- true
      register: godocker_trial
      changed_when: true

    # Ansible waits for a few hosts at a time, and all have the same deadline.
    - name: Wait for the job
      ansible.builtin.command: >-
        {{ godocker_goctl }} --timeout {{ [godocker_deadline | int - now().timestamp() | int, 5] | max }}s wait {{ godocker_trial.stdout }}
      register: godocker_waited
      changed_when: false
      failed_when: false

    - name: Ask why it has not succeeded, and what the node runs
      when: godocker_waited.rc != 0
      ansible.builtin.command: "{{ godocker_goctl }} {{ item }}"
      loop:
        - why {{ godocker_trial.stdout }}
        - show {{ godocker_trial.stdout }} -o json
        - ps -A --state running --node {{ godocker_host.node.name | quote }} -o name
        - cancel {{ godocker_trial.stdout }}
      register: godocker_asked
      changed_when: item.startswith('cancel')
      failed_when: false

# Waiting jobs of users may have taken the new node first.
- name: Note whether the node runs jobs
  ansible.builtin.set_fact:
    godocker_has_run_job: >-
      {{ godocker_waited.rc == 0 or godocker_state == 'succeeded' or (godocker_state == 'pending' and godocker_asked.results[2].stdout != '') }}
  vars:
    godocker_state: "{{ (godocker_asked.results[1].stdout | default('{}', true) | from_json).state | default('') }}"

- name: Record that the node runs jobs
  when: godocker_has_run_job | bool
  ansible.builtin.file:
    path: "{{ godocker_dir }}/untried"
    state: absent

# The play goes on, since this host may be the one that reports.
- name: Note the failure
  when: not godocker_has_run_job | bool
  ansible.builtin.set_fact:
    godocker_trial_failure: >-
      {{ inventory_hostname }} has joined, but its first job has not succeeded within {{ godocker_trial_seconds }} s:
      {{ godocker_asked.results[0].stdout_lines | map('trim') | join(' ') }}
      (Behind a proxy, set godocker_proxy. Without any registry, set godocker_trial_seconds=0.)
