---
# Opens ports to the other nodes only. Those for users are left to the administrator.

- name: Ask whether ufw is active
  ansible.builtin.shell: "! command -v ufw >/dev/null || LC_ALL=C ufw status"
  register: godocker_ufw
  changed_when: false

- name: Warn that no port is opened
  when: "'Status: active' not in godocker_ufw.stdout_lines"
  ansible.builtin.debug:
    msg: "WARNING: no port is opened, because ufw is not active. For another firewall, see admin/requirements.md."

- name: Open the ports between the nodes
  when: "'Status: active' in godocker_ufw.stdout_lines"
  block:
    - name: Look up the other nodes
      ansible.builtin.command:
        argv: [getent, ahosts, "{{ hostvars[item].godocker_address | default(item) }}"]
      loop: "{{ godocker_all | reject('==', inventory_hostname) | list }}"
      register: godocker_peers
      changed_when: false
      failed_when: false

    - name: Require their addresses
      ansible.builtin.assert:
        that: godocker_unknown_peers | length == 0
        fail_msg: "{{ inventory_hostname }} cannot resolve {{ godocker_unknown_peers | join(', ') }}. Add them to DNS or /etc/hosts, or set godocker_address."
        quiet: true
      vars:
        godocker_unknown_peers: "{{ godocker_peers.results | rejectattr('rc', '==', 0) | map(attribute='item') | list }}"

    - name: Allow their connections
      ansible.builtin.command:
        argv: [ufw, allow, proto, "{{ item.1.protocol }}", from, "{{ item.0 }}", to, any, port, "{{ item.1.ports }}", comment, GO-Docker node]
      environment:
        LC_ALL: C
      loop: "{{ godocker_peer_addresses | product(godocker_rules | selectattr('is_needed')) | list }}"
      register: godocker_rule
      changed_when: "'Skipping' not in godocker_rule.stdout"
      vars:
        godocker_peer_addresses: "{{ godocker_peers.results | map(attribute='stdout_lines') | flatten | map('split') | map('first') | unique | list }}"
        godocker_rules:
          - { protocol: udp, ports: "{{ godocker_peer_port }}", is_needed: "{{ godocker_is_head | bool }}" }
          - { protocol: tcp, ports: "1024:65535", is_needed: "{{ godocker_runs_jobs | bool }}" }
