---
# Its output has the one-time password of admin.
- name: Create the cluster
  when: godocker_is_new
  ansible.builtin.shell:
    cmd: >-
      umask 077; goagent init --no-check --no-start --name {{ godocker_name | quote }}
      --setup-password-file password >first-login.txt
    chdir: "{{ godocker_dir }}"
    creates: "{{ godocker_data_dir }}/node.json"

- name: Start the first head
  when: godocker_is_new
  ansible.builtin.systemd:
    name: goagent
    enabled: true
    state: started

- name: Check the login of setup
  ansible.builtin.command: "{{ godocker_goctl }} whoami"
  register: godocker_login
  changed_when: false
  failed_when: false

# A login ends after some days, so a new one is no change of the lab.
- name: Log in as setup
  when: godocker_login.rc != 0
  ansible.builtin.shell:
    cmd: >-
      rm -f goctl.toml; {{ godocker_goctl }} login https://localhost:{{ godocker_port }} --user setup
      --ca-file {{ godocker_data_dir | quote }}/tls/ca.crt --password-stdin <password
    chdir: "{{ godocker_dir }}"
  register: godocker_new_login
  # 7: no head responds yet.
  until: godocker_new_login.rc != 7
  retries: 10
  changed_when: false
