---
- name: Create the directory of the backups
  ansible.builtin.command:
    argv: [mkdir, -p, -m, "700", "{{ godocker_settings.backup.dir }}"]
    creates: "{{ godocker_settings.backup.dir }}"

- name: Require the passphrase of an existing cluster
  when: inventory_hostname == godocker_contact and not godocker_is_new
  ansible.builtin.assert:
    that: godocker_host.has_passphrase
    fail_msg: Put the passphrase of your backups into /etc/godocker/backup.passphrase, readable only for root. A new one needs 16 bytes.
    quiet: true

- name: Generate the password of setup, and the passphrase of the backups
  when: inventory_hostname == godocker_contact
  ansible.builtin.shell:
    cmd: set -o pipefail; umask 077; head -c 24 /dev/urandom | base64 >{{ item }}.new && sync {{ item }}.new && mv {{ item }}.new {{ item }}
    executable: /bin/bash
    creates: "{{ item }}"
  loop: "{{ godocker_secret_files }}"

- name: Read both
  when: inventory_hostname == godocker_contact
  ansible.builtin.slurp:
    src: "{{ item }}"
  loop: "{{ godocker_secret_files }}"
  register: godocker_secrets
  no_log: true

# A passphrase that a head has stays, because its backups need it.
- name: Give both to the other heads
  when: inventory_hostname != godocker_contact and godocker_contact in ansible_play_hosts
  ansible.builtin.copy:
    content: "{{ hostvars[godocker_contact].godocker_secrets.results[item].content | b64decode }}"
    dest: "{{ godocker_secret_files[item] }}"
    mode: "0600"
    force: false
  loop: [0, 1]
  no_log: true
  diff: false

- name: Compare the passphrase of this head # noqa: risky-file-permissions
  when: inventory_hostname != godocker_contact and godocker_contact in ansible_play_hosts
  ansible.builtin.copy:
    content: "{{ hostvars[godocker_contact].godocker_secrets.results[1].content | b64decode }}"
    dest: "{{ godocker_secret_files[1] }}"
  check_mode: true
  register: godocker_passphrase
  no_log: true
  diff: false
