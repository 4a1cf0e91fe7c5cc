---
# On each host: the packages, and the record of the last complete run. On heads also the password and the login of `setup`.
godocker_dir: /var/lib/godocker-setup
godocker_tools_dir: /opt/godocker/build-tools
godocker_goctl: env GOCTL_CONFIG={{ godocker_dir }}/goctl.toml goctl --no-input --quiet
godocker_secret_files: ["{{ godocker_dir }}/password", /etc/godocker/backup.passphrase]
godocker_config_mark: "# Written by Ansible"

# An inventory in the INI format leaves JSON with true or false as text.
godocker_configs:
  - "{{ godocker_config | from_json if godocker_config is string else godocker_config }}"
  - "{{ godocker_host_config | from_json if godocker_host_config is string else godocker_host_config }}"
godocker_sections: "{{ godocker_configs | combine(recursive=true) }}"
godocker_is_head: "{{ inventory_hostname in groups.heads }}"
godocker_settings: >-
  {{ {'node': {'advertise': godocker_address}, 'runtime': {'shared': godocker_shared | bool}}
     | combine({'backup': {'dir': godocker_backup_dir}} if godocker_is_head else {},
               {'proxy': {'url': godocker_proxy, 'exceptions': godocker_direct}} if godocker_proxy else {},
               godocker_sections, recursive=true) }}
godocker_runs_jobs: "{{ godocker_sections.runtime.kind | default('') != 'none' }}"
godocker_data_dir: "{{ godocker_sections.node.data_dir | default('/var/lib/godocker') }}"
godocker_port: "{{ (godocker_sections.node.api_listen | default(':8443')).split(':')[-1] }}"
godocker_peer_port: "{{ (godocker_sections.node.peer_listen | default(':8443')).split(':')[-1] }}"
godocker_all: "{{ (groups.heads + groups.workers | default([])) | unique | list }}"

# Not the workers, since each new one would restart all nodes.
godocker_direct: >-
  {{ (groups.heads + godocker_head_addresses + godocker_no_proxy.split(',') | map('trim') | select | list) | unique | list }}
godocker_head_addresses: >-
  {{ groups.heads | map('extract', hostvars) | selectattr('godocker_address', 'defined') | map(attribute='godocker_address') | list }}
godocker_docker_no_proxy: "{{ (['localhost', '127.0.0.1', '::1'] + godocker_direct) | join(',') }}"
godocker_docker_proxy: "{{ [godocker_proxy, godocker_docker_no_proxy] if godocker_proxy else [] }}"
# Of several files that set a variable, the last by name counts.
godocker_docker_proxy_file: /etc/systemd/system/docker.service.d/zz-godocker-proxy.conf

godocker_downloads_deb: "{{ query('fileglob', godocker_package_dir ~ '/godocker-downloads_' ~ godocker_version ~ '_all.deb') | first | default('') }}"
godocker_debs: >-
  {{ query('fileglob', godocker_package_dir ~ '/godocker-agent_*_' ~ godocker_host.architecture ~ '.deb')
     + query('fileglob', godocker_package_dir ~ '/godocker-client_*_' ~ godocker_host.architecture ~ '.deb') }}
godocker_package_dir: "{{ [inventory_dir, godocker_packages | expanduser] | path_join }}"
godocker_version: "{{ (godocker_debs[0] | basename).split('_')[1] }}"
godocker_config_text: "{{ lookup('template', 'goagent.toml.j2') }}"
godocker_target: "{{ godocker_version }} {{ godocker_config_text | hash('sha256') }}"

godocker_nodes: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('godocker_host.node') | map(attribute='inventory_hostname') | list }}"
godocker_reached_heads: "{{ groups.heads | select('in', ansible_play_hosts) | list }}"
godocker_is_outdated: >-
  {{ godocker_host.applied != godocker_target or godocker_host.config != godocker_config_text
     or godocker_host.versions != [godocker_version] * 2 }}
