---
# Docker pulls the images, and reads its proxy only when it starts. Without a proxy, the file stays
# empty until Docker has restarted, so that a later run continues an interrupted one.

- name: Create the directory of the settings of the Docker service
  ansible.builtin.file:
    path: "{{ godocker_docker_proxy_file | dirname }}"
    state: directory
    mode: "0755"

- name: Write the proxy of Docker
  ansible.builtin.copy:
    content: |
      {{ godocker_config_mark }}: change godocker_proxy in the inventory instead.
      {% if godocker_proxy %}
      [Service]
      Environment="HTTP_PROXY={{ godocker_proxy }}" "HTTPS_PROXY={{ godocker_proxy }}" "NO_PROXY={{ godocker_docker_no_proxy }}"
      {% endif %}
    dest: "{{ godocker_docker_proxy_file }}"
    mode: "0644"

- name: Ask Docker for its proxy
  ansible.builtin.command:
    argv: &info [docker, info, --format, "{% raw %}{{.LiveRestoreEnabled}} {{.HTTPSProxy}} {{.NoProxy}}{% endraw %}"]
  register: godocker_engine_proxy
  changed_when: false
  failed_when: false

- name: Note whether Docker must restart
  ansible.builtin.set_fact:
    godocker_is_proxy_due: "{{ godocker_engine_proxy.rc == 0 and godocker_engine_proxy.stdout.split()[1:] != godocker_docker_proxy }}"
    godocker_may_restart: "{{ godocker_engine_proxy.stdout.startswith('true') }}"

- name: Warn that Docker needs a restart
  when: godocker_is_proxy_due | bool and not godocker_may_restart | bool
  ansible.builtin.debug:
    msg: "WARNING: the proxy of Docker changes with `systemctl daemon-reload; systemctl restart docker`, which stops all containers."

- name: Put the proxy into effect
  when: godocker_is_proxy_due | bool and godocker_may_restart | bool
  block:
    - name: Restart Docker, which with live restore stops no container
      ansible.builtin.systemd:
        name: docker
        state: restarted
        daemon_reload: true

    - name: Ask Docker for its proxy again
      ansible.builtin.command:
        argv: *info
      register: godocker_engine_proxy
      changed_when: false

    - name: Require that Docker uses it
      ansible.builtin.assert:
        that: godocker_proxy == '' or godocker_engine_proxy.stdout.split()[1:] == godocker_docker_proxy
        fail_msg: Docker still has another proxy. Remove `proxies` from /etc/docker/daemon.json, or see `systemctl cat docker`.
        quiet: true

- name: Remove the empty file
  when: godocker_proxy == '' and godocker_engine_proxy.rc == 0 and (godocker_may_restart | bool or not godocker_is_proxy_due | bool)
  ansible.builtin.file:
    path: "{{ godocker_docker_proxy_file }}"
    state: absent
