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

# Also at those that --limit leaves out: a new host must never start a second site beside them.
- name: Look at all hosts
  ansible.builtin.command:
    argv:
      - sh
      - -s
      - "{{ hostvars[item].baton_options.cluster.data_dir | default(baton_options.cluster.data_dir) | default('/var/lib/baton') }}"
    stdin: "{{ lookup('file', 'look.sh') }}"
  loop: "{{ groups['baton'] }}"
  delegate_to: "{{ item }}"
  run_once: true
  any_errors_fatal: true
  register: baton_look
  changed_when: false
  check_mode: false

- name: Refuse hosts of two sites
  ansible.builtin.fail:
    msg: >-
      `baton setup` has set up {{ baton_setup_hosts | join(', ') }}, but {{ baton_plain_hosts | join(', ') }} has files of a
      site without it. Correct the inventory, or move /etc/baton and the data directory away on the hosts that are to be new.
  when: baton_setup_hosts | length > 0 and baton_plain_hosts | length > 0

- name: Find out whether the site does without `baton setup`
  ansible.builtin.set_fact:
    baton_is_plain: "{{ baton_plain_hosts | length > 0 or (baton_setup_hosts | length == 0 and not baton_fits_setup | bool) }}"
  run_once: true

- name: Write the users of the API
  ansible.builtin.copy:
    content: "{{ (([] if baton_is_plain else ['# Written by Ansible.']) + baton_users) | join('\n') }}\n"
    dest: /etc/baton/htpasswd
    owner: baton
    mode: "0400"
  no_log: true
  # Otherwise the file is that of `baton setup`, with the user `admin`.
  when: baton_is_plain or baton_users | length > 0 or baton_hosts_with_users | length > 0

- name: Set up the site
  ansible.builtin.include_tasks: "{{ 'plain.yml' if baton_is_plain else 'setup.yml' }}"

- name: Start baton
  ansible.builtin.systemd_service: {name: baton, state: started, enabled: true, daemon_reload: true}
  throttle: 1

- name: Wait until all conductors work together
  ansible.builtin.include_tasks: wait.yml
  run_once: true
