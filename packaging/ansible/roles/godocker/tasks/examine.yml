---
- name: Examine the host
  godocker_facts:
    data_dir: "{{ godocker_data_dir }}"
    setup_dir: "{{ godocker_dir }}"
    docker_proxy_file: "{{ godocker_docker_proxy_file }}"
    backup_dir: "{{ godocker_settings.backup.dir | default(godocker_backup_dir) }}"
  register: godocker_examined

- name: Note what the host has
  ansible.builtin.set_fact:
    godocker_host: "{{ godocker_examined.host }}"
