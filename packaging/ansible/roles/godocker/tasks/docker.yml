---
- name: Ask Docker for its settings
  ansible.builtin.command:
    argv: [docker, info, --format, "{% raw %}{{.LiveRestoreEnabled}} {{.Swarm.LocalNodeState}}{% endraw %}"]
  register: godocker_engine
  changed_when: false
  failed_when: false

# A node of a swarm would not start again with it.
- name: Require a Docker that can have live restore
  ansible.builtin.assert:
    that: godocker_engine.rc == 0 and godocker_engine.stdout.endswith(' inactive')
    fail_msg: Docker does not run, or is part of a swarm. Start it, or set godocker_live_restore=false for this host.
    quiet: true

- name: Enable live restore
  when: godocker_engine.stdout.startswith('false')
  block:
    - name: Read daemon.json
      ansible.builtin.shell: mkdir -p /etc/docker && cd /etc/docker && { [ ! -e daemon.json ] || cat daemon.json; }
      register: godocker_daemon
      changed_when: false
      no_log: true

    - name: Add live-restore to daemon.json
      ansible.builtin.copy: # noqa: risky-file-permissions
        content: "{{ godocker_daemon.stdout | trim | default('{}', true) | from_json | combine({'live-restore': true}) | to_nice_json }}\n"
        dest: /etc/docker/daemon.json
        backup: true
      diff: false

    - name: Reload Docker, which stops no container
      ansible.builtin.systemd:
        name: docker
        state: reloaded
