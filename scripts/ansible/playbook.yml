# Makes a cluster of these hosts, or brings them up to date; see docs/how-to/ansible.md. An inventory for it:
#
#   [baton]
#   c1 ansible_host=10.0.0.1 baton_address=10.0.0.1 baton_rack=rack-1
#   c2 ansible_host=10.0.0.2 baton_address=10.0.0.2 baton_rack=rack-2
#   c3 ansible_host=10.0.0.3 baton_address=10.0.0.3 baton_rack=rack-3
#
# ansible-playbook -i inventory scripts/ansible/playbook.yml -e baton_package=$PWD/target/baton_0.10.0_amd64.deb
- hosts: baton
  become: true
  gather_facts: false
  roles: [baton]

# One after another: each hands its nodes over before it stops. The first one that does not come back ends the play.
- hosts: baton
  become: true
  gather_facts: false
  serial: 1
  max_fail_percentage: 0
  tags: [restart]
  tasks:
    - name: Restart each conductor that does not run what is installed
      ansible.builtin.include_role: {name: baton, tasks_from: restart}
