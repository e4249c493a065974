# docs/how-to/ansible.md describes these variables.

# The package on the machine that runs Ansible, as scripts/package makes it. Unset: it is installed already.
baton_package: ""
# Users of the API: lines that `htpasswd -nB USER` prints. Unset: `admin`, with the password in /etc/baton/clouds.yaml.
baton_users: []
# More options, by section as in baton.toml. They replace those of this role and of `baton setup`.
baton_options: {}
# `baton setup --dhcp`: `proxy`, a range, or `off`. Unset: off on a new host, and unchanged on others.
baton_dhcp: ""
# The deploy agent: two URLs, or two files on the machine that runs Ansible. Unset: the default of `baton setup`.
baton_agent_kernel: ""
baton_agent_ramdisk: ""
# More arguments of `baton setup`, such as [--dns, 10.0.0.53].
baton_setup_arguments: []
