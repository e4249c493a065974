# A site from `baton setup`. The deploy agent comes last, so that a site without access to it works too.
- name: Refuse half a deploy agent
  ansible.builtin.fail:
    msg: Set both baton_agent_kernel and baton_agent_ramdisk, or neither.
  when: baton_agent_sources | length == 1

# The package only recommends them, which dnf follows and the module for apt does not.
- name: Install dnsmasq and iPXE
  ansible.builtin.apt:
    name: [dnsmasq-base, ipxe]
  when: baton_package.endswith('.deb') and baton_dhcp_mode not in ['', 'off']

- name: Write the options
  ansible.builtin.template:
    src: baton.toml
    dest: /etc/baton/ansible.toml
    mode: "0400"
  vars:
    # Variables that were written for a plain site may name its certificate.
    baton_sections: >-
      {{ baton_setup_options | combine(baton_options, recursive=True) | to_json
         | regex_replace('"/etc/baton/host[.](pem|key)"', '"/etc/baton/conductor.\1"') | from_json }}

# Never beside data on another host: that would be a second cluster.
- name: Create the cluster
  ansible.builtin.command:
    argv: "{{ ['baton', 'setup'] + baton_first_dhcp_arguments + baton_all_setup_arguments }}"
  when: inventory_hostname == baton_founder
  any_errors_fatal: true
  changed_when: true

# A fact, because a host that fails leaves the batch.
- name: Find the hosts that have no records
  ansible.builtin.set_fact:
    baton_invited: "{{ groups['baton'] | select('in', ansible_play_batch) | reject('in', baton_members + [baton_founder]) | list }}"
  run_once: true

# An invitation has all keys of the site. no_log hides errors too, so a task of its own reports them.
- name: Add the new hosts
  when: baton_invited | length > 0 and not ansible_check_mode
  block:
    - name: Invite them
      ansible.builtin.command:
        argv: >-
          {{ ['sh', '-s'] + baton_invited | zip(baton_invited | map('extract', hostvars, 'baton_address')) | map('join', '=') | list }}
        stdin: "{{ lookup('file', 'invite.sh') }}"
      delegate_to: "{{ baton_issuer }}"
      run_once: true
      no_log: true
      register: baton_invitations
      failed_when: false
      changed_when: true

    - name: Report a failed invitation
      ansible.builtin.fail:
        msg: "{{ baton_issuer }}: {{ baton_invitations.stderr | default('no result') }}"
      when: baton_invitations.rc | default(1) != 0

    - name: Join the cluster
      ansible.builtin.command:
        argv: >-
          {{ ['sh', '-c', 'base64 -d | baton setup --join /dev/stdin --options /etc/baton/ansible.toml "$@"', 'sh']
             + baton_first_dhcp_arguments }}
        stdin: "{{ baton_invitations.stdout_lines[baton_invited.index(inventory_hostname)] }}"
      when: inventory_hostname in baton_invited
      throttle: 1
      no_log: true
      register: baton_joined
      failed_when: false
      changed_when: true

    - name: Report a failed join
      ansible.builtin.fail:
        msg: "{{ baton_joined.stderr | default('no result') }}"
      when: baton_joined is not skipped and baton_joined.rc | default(1) != 0

- name: Bring the files and services up to date
  ansible.builtin.command:
    argv: "{{ ['sh', '-s', '--'] + baton_dhcp_arguments + baton_all_setup_arguments }}"
    stdin: "{{ lookup('file', 'setup.sh') }}"
  register: baton_setup
  changed_when: baton_setup.stdout != ""

- name: Copy the deploy agent
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/cache/baton-agent/
    mode: "0644"
  loop: "{{ baton_agent_files + query('fileglob', *(baton_agent_files | map('regex_replace', '$', '.sha256'))) }}"

- name: Install the deploy agent
  ansible.builtin.command:
    argv: "{{ ['sh', '-s'] + baton_agent_sources | map('regex_replace', '^(?!.*://)(.*/)?', '/var/cache/baton-agent/') | list }}"
    stdin: "{{ lookup('file', 'agent.sh') }}"
  when: baton_agent_sources | length > 0 or baton_options.conductor.deploy_kernel is not defined
  register: baton_agent
  changed_when: baton_agent.rc == 0 and baton_agent.stdout != ""
  failed_when: baton_agent.rc not in [0, 75]

- name: Say that the deploy agent is missing
  ansible.builtin.debug:
    msg: >-
      WARNING: this conductor cannot inspect, clean or deploy machines until it has a deploy agent. Set baton_agent_kernel
      and baton_agent_ramdisk, or run the playbook again when the default agent is within reach. {{ baton_agent.stderr }}
  when: baton_agent.rc | default(0) == 75
