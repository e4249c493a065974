# What this run has changed does not matter: an earlier run may have ended between a change and the restart.
- name: Compare the running conductor with what is installed
  ansible.builtin.command:
    cmd: sh
    stdin: "{{ lookup('file', 'compare.sh') }}"
  register: baton_outdated
  changed_when: false
  check_mode: false

- name: Bring the conductor up to date
  when: baton_outdated.stdout != ""
  block:
    - name: Restart baton
      ansible.builtin.systemd_service: {name: baton, state: restarted}

    - name: Wait until it is back
      ansible.builtin.include_tasks: wait.yml

    - name: Check that it runs what is installed
      ansible.builtin.command:
        cmd: sh
        stdin: "{{ lookup('file', 'compare.sh') }}"
      register: baton_remaining
      changed_when: false
      failed_when: baton_remaining.rc != 0 or baton_remaining.stdout != ""
