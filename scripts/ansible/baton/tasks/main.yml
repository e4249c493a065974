- name: Copy the package
  ansible.builtin.copy:
    src: "{{ baton_package }}"
    dest: "/var/cache/{{ baton_package | basename }}"
    mode: "0644"
  when: baton_package != ""

- name: Install the Debian package
  ansible.builtin.apt:
    deb: "/var/cache/{{ baton_package | basename }}"
  when: baton_package.endswith('.deb')

- name: Install the RPM
  ansible.builtin.dnf:
    name: "/var/cache/{{ baton_package | basename }}"
    disable_gpg_check: true
  when: baton_package.endswith('.rpm')

# The first host keeps the authority, so that it can issue certificates for new hosts later.
- name: Issue a certificate
  ansible.builtin.command:
    cmd: baton cluster certs {{ inventory_hostname }} --out /etc/baton/authority
    creates: /etc/baton/authority/{{ inventory_hostname }}.pem
  delegate_to: "{{ baton_first }}"
  throttle: 1

- name: Read the certificate
  ansible.builtin.slurp:
    src: /etc/baton/authority/{{ item.from }}
  loop:
    - {from: ca.pem, to: ca.pem}
    - {from: "{{ inventory_hostname }}.pem", to: host.pem}
    - {from: "{{ inventory_hostname }}.key", to: host.key}
  delegate_to: "{{ baton_first }}"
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

- name: Write the users of the API
  ansible.builtin.copy:
    content: "{{ baton_users | join('\n') }}\n"
    dest: /etc/baton/htpasswd
    owner: baton
    mode: "0400"
  no_log: true

- name: Write the configuration
  ansible.builtin.template:
    src: baton.toml
    dest: /etc/baton/baton.toml
    owner: baton
    mode: "0400"
    validate: baton config check %s

- name: Look for data of a cluster
  ansible.builtin.stat:
    path: "{{ baton_all_options.cluster.data_dir | default('/var/lib/baton') }}/member.json"
  register: baton_member

# Never beside data on another host: that would be a second cluster.
- name: Create the cluster
  ansible.builtin.command: runuser -u baton -- baton cluster init --config /etc/baton/baton.toml
  when:
    - inventory_hostname == baton_first
    - groups['baton'] | map('extract', hostvars, ['baton_member', 'stat', 'exists']) | select | length == 0
  changed_when: true

- name: Start baton
  ansible.builtin.systemd_service: {name: baton, state: started, enabled: true, daemon_reload: true}
  throttle: 1

- name: Wait until all conductors work together
  ansible.builtin.include_tasks: wait.yml
  run_once: true
