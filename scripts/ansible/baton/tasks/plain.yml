# A site without `baton setup`. The defaults of `baton setup` would change its cleaning, so added hosts are set up here too.
- name: Refuse variables that need `baton setup`
  ansible.builtin.fail:
    msg: >-
      This site does not come from `baton setup`, so baton_dhcp, baton_agent_kernel, baton_agent_ramdisk and
      baton_setup_arguments would have no effect. Remove them; see docs/how-to/ansible.md.
  when: baton_dhcp_mode not in ['', 'off'] or (baton_agent_sources + baton_setup_arguments) | length > 0

- name: Say that a new site is plain
  ansible.builtin.debug:
    msg: >-
      WARNING: `baton setup` cannot use these names, addresses or options of [cluster], so the site gets no deploy agent,
      network boot or daily backup. See docs/how-to/ansible.md.
  run_once: true
  when: baton_plain_hosts | length == 0

- name: Issue a certificate
  ansible.builtin.command:
    cmd: baton cluster certs {{ inventory_hostname }} --out /etc/baton/authority
    creates: /etc/baton/authority/{{ inventory_hostname }}.pem
  delegate_to: "{{ baton_issuer }}"
  throttle: 1

- name: Read the certificate
  ansible.builtin.slurp:
    src: /etc/baton/authority/{{ item.from }}
  loop:
    - {from: ca.pem, to: ca.pem}
    - {from: "{{ inventory_hostname }}.pem", to: host.pem}
    - {from: "{{ inventory_hostname }}.key", to: host.key}
  delegate_to: "{{ baton_issuer }}"
  register: baton_files
  no_log: true

- name: Write the certificate
  ansible.builtin.copy:
    content: "{{ item.content | b64decode }}"
    dest: /etc/baton/{{ item.item.to }}
    owner: baton
    mode: "0400"
  loop: "{{ baton_files.results }}"
  no_log: true

- name: Write the configuration
  ansible.builtin.template:
    src: baton.toml
    dest: /etc/baton/baton.toml
    owner: baton
    mode: "0400"
    validate: baton config check %s
  vars:
    baton_sections: "{{ baton_plain_options | combine(baton_options, recursive=True) }}"

# Never beside data on another host: that would be a second cluster.
- name: Create the cluster
  ansible.builtin.command: runuser -u baton -- baton cluster init --config /etc/baton/baton.toml
  when: inventory_hostname == baton_founder
  changed_when: true
