---
- name: Get uv and micromamba on this computer
  delegate_to: localhost
  become: false
  throttle: 1
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  block:
    - name: Create the cache
      ansible.builtin.file:
        path: "{{ godocker_cache }}"
        state: directory
        mode: u+rwx

    - name: Download the tools
      ansible.builtin.get_url:
        url: "{{ item.url }}"
        checksum: sha256:{{ item.sha256 }}
        dest: "{{ godocker_cache }}/{{ item.sha256 }}.archive"
        mode: "0644"
      loop: "{{ godocker_tools[godocker_host.architecture] }}"
      loop_control:
        label: "{{ item.program | basename }}"

    - name: Unpack the tools
      ansible.builtin.shell:
        cmd: >-
          {{ ansible_playbook_python | quote }} -m {{ 'zipfile' if item.url.endswith('.whl') else 'tarfile' }}
          -e {{ item.sha256 }}.archive {{ item.sha256 }}.part && mv {{ item.sha256 }}.part {{ item.sha256 }}
        chdir: "{{ godocker_cache }}"
        creates: "{{ item.sha256 }}"
      loop: "{{ godocker_tools[godocker_host.architecture] }}"
      loop_control:
        label: "{{ item.program | basename }}"

- name: Copy the tools
  ansible.builtin.copy:
    src: "{{ godocker_cache }}/{{ item.sha256 }}/{{ item.program }}"
    dest: "{{ godocker_tools_dir }}/{{ item.program | basename }}"
    mode: "0755"
  loop: "{{ godocker_tools[godocker_host.architecture] }}"
  loop_control:
    label: "{{ item.program | basename }}"

- name: Let the tools trust the CAs of the host
  ansible.builtin.copy:
    src: /etc/ssl/certs/ca-certificates.crt
    remote_src: true
    dest: "{{ godocker_tools_dir }}/ca-certificates.crt"
    mode: "0644"
