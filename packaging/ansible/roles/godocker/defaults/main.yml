---
# docs/src/admin/ansible.md describes these.
godocker_packages: "{{ inventory_dir }}"
godocker_name: lab
godocker_address: "{{ inventory_hostname }}"
godocker_shared: true
godocker_config: {}
godocker_host_config: {}
godocker_live_restore: true
godocker_proxy: ""
godocker_no_proxy: ""
godocker_open_ports: false
godocker_trial_seconds: 600
godocker_backup_dir: /var/backups/godocker
godocker_users: true
godocker_default_image: python:3.13
godocker_notebook_dir: /srv/notebooks
godocker_notebook_host: "{{ groups.heads[0] }}"
godocker_cache: "{{ lookup('env', 'HOME') }}/.cache/godocker"

# The archives with uv and micromamba, by architecture.
godocker_tools:
  amd64:
    - url: "https://files.pythonhosted.org/packages/3c/02/3b4eb5ec9e7fa1dc7d195a09e46dbc828ba671f728d7fe257ae6ec77c7b5/\
        uv-0.13.15-py3-none-manylinux2014_x86_64.manylinux_2_17_x86_64.whl"
      sha256: 58264a947daa2a6da71cd7d63542c0cb3369e70aec905fa13d936d7c67c93b28
      program: uv-0.13.15.data/scripts/uv
    - url: https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2
      sha256: 8761c382127e6363bd9e0a2451aa3ef90d071a79133f736e2f759a3bf13040dd
      program: bin/micromamba
  arm64:
    - url: "https://files.pythonhosted.org/packages/1f/c5/10ce0dbd6da22cd6863ecdb9447377e14309719fd802fd7a9b042278ff46/\
        uv-0.13.15-py3-none-manylinux_2_28_aarch64.whl"
      sha256: 7f8d136d62775710dbcf4b00b784ffbee59151d6f6a68e5dc832505290fb4086
      program: uv-0.13.15.data/scripts/uv
    - url: https://conda.anaconda.org/conda-forge/linux-aarch64/micromamba-2.9.0-0.tar.bz2
      sha256: e705ffeed90ce0659eb546e4b1e1028c9eaf0bc9cc854867b19ac5ce0ba5852f
      program: bin/micromamba
