baton_first: "{{ groups['baton'] | first }}"

# The hosts for which files/look.sh has printed each word.
baton_members: "{{ baton_look.results | selectattr('stdout_lines', 'contains', 'member') | map(attribute='item') | list }}"
baton_authorities: "{{ baton_look.results | selectattr('stdout_lines', 'contains', 'authority') | map(attribute='item') | list }}"
baton_hosts_with_users: "{{ baton_look.results | selectattr('stdout_lines', 'contains', 'users') | map(attribute='item') | list }}"
baton_setup_hosts: "{{ baton_look.results | selectattr('stdout_lines', 'contains', 'setup') | map(attribute='item') | list }}"
baton_plain_hosts: "{{ baton_look.results | selectattr('stdout_lines', 'contains', 'plain') | map(attribute='item') | list }}"

# The host that issues certificates. It need not be the first one, which may be new.
baton_issuer: "{{ ((baton_authorities | select('in', baton_members) | list) + baton_authorities + [baton_first]) | first }}"

# `baton setup` needs host names and IPv4 addresses, and chooses how the conductors find each other.
baton_fits_setup: >-
  {{ groups['baton'] | reject('match', '([a-zA-Z0-9-]+[.])*[0-9-]*[a-zA-Z][a-zA-Z0-9-]*$') | list | length == 0
     and groups['baton'] | map('extract', hostvars, 'baton_address') | reject('match', '[0-9.]+$') | list | length == 0
     and baton_options.cluster | default({}) | intersect(['listen', 'advertise', 'join', 'peers']) | length == 0 }}

# YAML reads `off` as false.
baton_dhcp_mode: "{{ 'off' if baton_dhcp is false else baton_dhcp }}"
baton_agent_sources: "{{ [baton_agent_kernel, baton_agent_ramdisk] | select | list }}"
baton_agent_files: "{{ baton_agent_sources | reject('search', '://') | list }}"

baton_dhcp_arguments: "{{ ['--dhcp', baton_dhcp_mode] if baton_dhcp_mode else [] }}"
# On a new host, the default of `baton setup` or the invitation would start dnsmasq.
baton_first_dhcp_arguments: "{{ ['--dhcp', 'off'] if not baton_dhcp_mode and inventory_hostname not in baton_setup_hosts else baton_dhcp_arguments }}"
baton_all_setup_arguments: >-
  {{ ['--name', inventory_hostname, '--address', baton_address, '--no-agent', '--options', '/etc/baton/ansible.toml']
     + baton_setup_arguments }}

baton_founder: "{{ '' if baton_members else baton_first }}"

# `baton setup` makes iPXE the default, which must be enabled.
baton_boot_interfaces: "{{ baton_options.DEFAULT.enabled_boot_interfaces | default(['ipxe']) }}"
baton_default_boot_interface: "{{ 'pxe' if 'pxe' in baton_boot_interfaces else baton_boot_interfaces | first }}"
baton_setup_options: >-
  {{ ({'conductor': {'rack': baton_rack | string}} if baton_rack is defined else {})
     | combine({} if 'ipxe' in baton_boot_interfaces else {'DEFAULT': {'default_boot_interface': baton_default_boot_interface}}) }}

baton_plain_options:
  DEFAULT:
    host: "{{ inventory_hostname }}"
    auth_strategy: http_basic
    http_basic_auth_user_file: /etc/baton/htpasswd
  conductor:
    rack: "{{ baton_rack | default('') }}"
  cluster:
    listen: "{{ baton_address }}:6387"
    ca_file: /etc/baton/ca.pem
    cert_file: /etc/baton/host.pem
    key_file: /etc/baton/host.key
    # A conductor that is new or has lost its disk enters through any of them.
    join: "{{ groups['baton'] | map('extract', hostvars, 'baton_address') | map('regex_replace', '$', ':6387') | list }}"
  api:
    host_ip: "{{ baton_address }}"
    cert_file: /etc/baton/host.pem
    key_file: /etc/baton/host.key
