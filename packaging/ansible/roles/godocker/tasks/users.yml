---
# Sets up what users need and the cluster lacks. What an administrator has set stays.

- name: Read what users lack, the volumes and the apps
  ansible.builtin.command: "{{ godocker_goctl }} {{ item }} -o json"
  loop: [admin health, volumes, admin app show jupyter, admin app show code-server]
  register: godocker_read
  changed_when: false
  failed_when: godocker_read.stdout == ""

- name: Set what is not set
  vars:
    godocker_lacks: "{{ (godocker_read.results[0].stdout | from_json).advice | default([]) | items2dict(key_name='check', value_name='remedy') }}"
    godocker_volumes: "{{ godocker_read.results[1].stdout | from_json | map(attribute='name') | list }}"
    godocker_has_host: "{{ godocker_notebook_host in ansible_play_hosts }}"
  block:
    - name: Set the default image
      when: "'default_image' in godocker_lacks"
      ansible.builtin.command: "{{ godocker_goctl }} admin policy set --default-image {{ godocker_default_image | quote }}"
      changed_when: true

    - name: Enable environments
      when: "'build_tools' in godocker_lacks"
      ansible.builtin.shell: >-
        {{ godocker_goctl }} admin volume set godocker-tools --path {{ godocker_tools_dir }} --mount {{ godocker_tools_dir }}
        && {{ godocker_goctl }} admin policy set --build-volume godocker-tools
        {{ '--build-network ' ~ godocker_lacks.build_network.split()[-1] if 'build_network' in godocker_lacks else '' }}
      changed_when: true

    # On one host only: with a directory on each, a notebook would be where its job last ran.
    - name: Create the directory of the notebooks
      when: godocker_has_host and 'notebooks' not in godocker_volumes
      delegate_to: "{{ godocker_notebook_host }}"
      ansible.builtin.command:
        argv: [install, --directory, --mode=755, "{{ godocker_notebook_dir }}"]
        creates: "{{ godocker_notebook_dir }}"

    # The module command would replace $USER.
    - name: Create the volume of the notebooks # noqa: command-instead-of-shell
      when: godocker_has_host and 'notebooks' not in godocker_volumes
      ansible.builtin.shell: >-
        {{ godocker_goctl }} admin volume set notebooks --path {{ (godocker_notebook_dir ~ '/$USER') | quote }}
        --mount {{ godocker_notebook_dir | quote }} --rw --create-dirs
      changed_when: true

    - name: Let the apps start there
      when: godocker_has_host and item.built_in
      ansible.builtin.command: "{{ godocker_goctl }} admin app set {{ item.name }} --volume notebooks"
      loop: "{{ godocker_read.results[2:] | map(attribute='stdout') | map('from_json') | list }}"
      loop_control:
        label: "{{ item.name }}"
      changed_when: true
