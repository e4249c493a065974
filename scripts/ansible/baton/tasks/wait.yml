- name: Ask how many conductors are up
  ansible.builtin.command: baton cluster status --json --config /etc/baton/baton.toml
  register: baton_status
  until: >-
    baton_status.rc == 0 and
    (baton_status.stdout | from_json).members | selectattr('status', 'equalto', 'up') | length == groups['baton'] | length
  retries: 60
  delay: 1
  changed_when: false
  check_mode: false
