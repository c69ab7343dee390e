# Installs Kelp on the hosts of the group "kelp", bootstraps the first, and joins the others with
# single-use tokens. It neither upgrades Kelp nor changes a member's disks. To avoid founding a second
# cluster, it must reach every host, and the first must be a member if any other is.
#
#   kelp:
#     vars: { kelp_package: /home/me/kelp.deb, kelp_disks: [/dev/sdb, /dev/sdc] }
#     hosts:
#       host1: { kelp_address: 10.0.0.1 }
#       host2: { kelp_address: 10.0.0.2 }
#       host3: { kelp_address: 10.0.0.3 }
#
# Variables, of which the first three are required:
#   kelp_package                the .deb on this machine
#   kelp_address                the address at which the other hosts reach this one
#   kelp_disks                  a list of blank devices or empty directories
#   kelp_roles                  the roles of a joining host; by default all, which includes the cluster key
#   kelp_bootstrap_options      a list of further options for the first host, such as [--erasure, 4+2]
#   kelp_setup                  a directory on this machine with kelp.yaml and the files of its secrets
#   kelp_allow_less_protection  true passes --allow-less-protection to kelp apply
- name: Set up a Kelp cluster
  hosts: kelp
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    first_host: "{{ groups.kelp[0] }}"
    is_member: "{{ 'host.json' in found.stdout_lines }}"
    needs_setup: "{{ not is_member or 'start.pending' in found.stdout_lines }}"
    roles_to_grant: "{{ kelp_roles | default(['monitor', 'osd', 'gateway', 'nbd', 'nfs']) }}"
    host_options: "{{ ['--address', kelp_address, '--systemd', '--yes', '--json', '--disk'] + kelp_disks }}"

  tasks:
    - name: Look for an earlier setup
      ansible.builtin.shell: "[ ! -e /var/lib/kelp ] || ls -I lost+found /var/lib/kelp/"
      register: found
      changed_when: false
      check_mode: false

    - name: Read the host's cluster
      ansible.builtin.slurp: { src: /var/lib/kelp/host.json }
      register: layout
      when: is_member

    - name: Require every host, because any of them may belong to a cluster
      ansible.builtin.assert:
        that: groups.kelp | difference(ansible_play_hosts) | length == 0
        fail_msg: Run the playbook without --limit, and with every host reachable.
        quiet: true

    - name: Refuse a second cluster
      vars:
        first_cluster: "{{ (hostvars[first_host].layout.content | default('e30=') | b64decode | from_json).cluster | default('') }}"
      ansible.builtin.assert:
        that: first_cluster != '' and (not is_member or (layout.content | b64decode | from_json).cluster == first_cluster)
        fail_msg: >-
          {{ inventory_hostname }} belongs to a cluster, and {{ first_host }} is not in it. List a member first.
          If {{ first_host }} was reinstalled, rejoin it with kelp host replace.
        quiet: true
      when: inventory_hostname != first_host and found.stdout != ''

    - name: Look for the package
      ansible.builtin.stat: { path: /usr/bin/kelp }
      register: program

    # An upgrade needs a rolling restart, so an installed release is left alone.
    - name: Install the package
      when: not program.stat.exists
      block:
        - name: Copy the package
          ansible.builtin.copy: { src: "{{ kelp_package }}", dest: /var/cache/apt/archives/kelp.deb, mode: "0644" }
        - name: Run apt
          ansible.builtin.command: apt-get install --yes /var/cache/apt/archives/kelp.deb

    - name: Create the cluster
      when: inventory_hostname == first_host and needs_setup
      block:
        - name: Bootstrap the first host
          ansible.builtin.command:
            argv: "{{ ['kelp', 'bootstrap'] + kelp_bootstrap_options | default([]) + host_options }}"
          register: bootstrap
          failed_when: false
          no_log: true
        - name: Show why the bootstrap failed
          ansible.builtin.fail: { msg: "{{ bootstrap.stderr }}" }
          when: bootstrap.rc != 0
        - name: Revoke the bootstrap's token, which works twice
          ansible.builtin.command: kelp host token rm {{ (bootstrap.stdout | from_json).tokenId }}

    - name: Add the other hosts
      when: inventory_hostname != first_host and needs_setup
      throttle: 1
      block:
        - name: Issue a single-use token
          ansible.builtin.command: kelp host add --token-only --uses 1 --lifetime 1h --roles {{ roles_to_grant | join(',') }}
          delegate_to: "{{ first_host }}"
          register: token
          no_log: true
        - name: Join
          ansible.builtin.command:
            argv: "{{ ['kelp', 'join', '--token-file', '/dev/stdin'] + host_options }}"
            stdin: "{{ token.stdout }}"
          register: join
          failed_when: false
          no_log: true
        - name: Show why the join failed
          ansible.builtin.fail: { msg: "{{ join.stderr }}" }
          when: join.rc != 0

    - name: Declare users, buckets, volumes and file systems
      when: inventory_hostname == first_host and kelp_setup is defined
      block:
        - name: Copy the file and its secrets
          ansible.builtin.copy: { src: "{{ kelp_setup }}/", dest: /etc/kelp/setup/, mode: "0600", directory_mode: "0700" }
          diff: false
        - name: Apply the file
          ansible.builtin.command:
            cmd: kelp apply -f kelp.yaml --json {{ '--allow-less-protection' if kelp_allow_less_protection | default(false) | bool else '' }}
            chdir: /etc/kelp/setup
          register: applied
          changed_when: applied.rc == 0 and (applied.stdout | from_json).changed
