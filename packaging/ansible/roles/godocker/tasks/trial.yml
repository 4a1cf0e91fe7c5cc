---
# Runs a job on a node that has joined. The file `untried` stays until one has succeeded.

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
    - name: Choose the options of the job
      ansible.builtin.set_fact:
        godocker_other_nodes: "{{ godocker_known_nodes | map(attribute='name') | reject('==', godocker_host.node.name) | list }}"
        godocker_needs_image: >-
          {{ godocker_without_images | select('==', godocker_host.node.name) | list == []
             and ('default_image' in godocker_advice or godocker_without_images | length > 0) }}
      vars:
        godocker_known_nodes: "{{ godocker_cluster.results[0].stdout | from_json }}"
        godocker_without_images: "{{ godocker_known_nodes | selectattr('runtime', '==', 'process') | map(attribute='name') | list }}"
        godocker_advice: "{{ (godocker_cluster.results[1].stdout | from_json).advice | default([]) | map(attribute='check') | list }}"

    - name: Submit the job
      ansible.builtin.command: >-
        {{ godocker_goctl }} submit --name trial --cpu 0.1 --mem 64M --time 5m
        {{ '--exclude-nodes ' ~ godocker_other_nodes | join(',') | quote if godocker_other_nodes else '' }}
        {{ '--image ' ~ godocker_default_image | quote if godocker_needs_image | bool else '' }} -- true
      register: godocker_trial
      changed_when: true

    - name: Wait for the job
      ansible.builtin.command: "{{ godocker_goctl }} --timeout {{ godocker_trial_seconds | int }}s wait {{ godocker_trial.stdout }}"
      register: godocker_waited
      changed_when: false
      failed_when: false

    - name: Ask why it has not succeeded, and cancel it
      when: godocker_waited.rc != 0
      ansible.builtin.shell: "{{ godocker_goctl }} why {{ godocker_trial.stdout }}; {{ godocker_goctl }} cancel {{ godocker_trial.stdout }}; true"
      register: godocker_why
      changed_when: true

- name: Record that the node runs jobs
  when: godocker_waited.rc == 0
  ansible.builtin.file:
    path: "{{ godocker_dir }}/untried"
    state: absent

# The play goes on, since this host may be the one that reports.
- name: Note the failure
  when: godocker_waited.rc != 0
  ansible.builtin.set_fact:
    godocker_trial_failure: >-
      {{ inventory_hostname }} has joined, but its first job has not succeeded within {{ godocker_trial_seconds }} s:
      {{ godocker_why.stdout_lines | map('trim') | join(' ') }}
      (Behind a proxy, set godocker_proxy. Without any registry, set godocker_trial_seconds=0.)
