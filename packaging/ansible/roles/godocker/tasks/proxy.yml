---
# Docker pulls the images, and reads its proxy only when it starts.

- name: Create the directory of the settings of the Docker service
  when: godocker_proxy != ''
  ansible.builtin.file:
    path: "{{ godocker_docker_proxy_file | dirname }}"
    state: directory
    mode: "0755"

- name: Give Docker the proxy
  when: godocker_proxy != ''
  ansible.builtin.copy:
    content: |
      {{ godocker_config_mark }}: change godocker_proxy in the inventory instead.
      [Service]
      Environment="HTTP_PROXY={{ godocker_proxy }}" "HTTPS_PROXY={{ godocker_proxy }}"
      Environment="NO_PROXY={{ (['localhost', '127.0.0.1', '::1'] + godocker_direct) | join(',') }}"
    dest: "{{ godocker_docker_proxy_file }}"
    mode: "0644"

- name: Remove the proxy of an earlier run
  when: godocker_proxy == ''
  ansible.builtin.file:
    path: "{{ godocker_docker_proxy_file }}"
    state: absent
  register: godocker_removed_proxy

# Compares with the running engine, so that a run continues one that was interrupted.
- name: Ask Docker for its proxy
  ansible.builtin.command:
    argv: [docker, info, --format, "{% raw %}{{json .}}{% endraw %}"]
  register: godocker_engine_info
  changed_when: false
  failed_when: false

- name: Put the proxy into effect
  when: godocker_engine_info.rc == 0 and (godocker_has_other_proxy | bool or godocker_removed_proxy is changed)
  vars:
    godocker_engine_settings: "{{ godocker_engine_info.stdout | from_json }}"
    godocker_has_other_proxy: >-
      {{ godocker_proxy != '' and (godocker_engine_settings.HttpsProxy != godocker_proxy
         or godocker_engine_settings.NoProxy.split(',')[3:] != godocker_direct) }}
  block:
    - name: Restart Docker, which with live restore stops no container
      when: godocker_engine_settings.LiveRestoreEnabled
      ansible.builtin.systemd:
        name: docker
        state: restarted
        daemon_reload: true

    - name: Warn that Docker needs a restart
      when: not godocker_engine_settings.LiveRestoreEnabled
      ansible.builtin.debug:
        msg: "WARNING: the proxy of Docker changes with `systemctl daemon-reload; systemctl restart docker`, which stops all containers."
