- name: Copy the package
  ansible.builtin.copy:
    src: "{{ stead_package }}"
    remote_src: "{{ stead_package_remote }}"
    dest: /root/stead.deb
    owner: root
    mode: "0644"
  when: stead_package | length > 0
  register: stead_copied

- name: Look up the installed version
  ansible.builtin.command: dpkg-query --show --showformat=${db:Status-Status} stead
  register: stead_installed
  check_mode: false
  changed_when: false
  failed_when: false

# An upgrade restarts the node, so it runs on one host at a time.
- name: Install the package
  ansible.builtin.command: dpkg --install /root/stead.deb
  when: stead_package | length > 0 and (stead_copied is changed or stead_installed.stdout != "installed")
  throttle: 1

- name: Start the first node
  stead.cluster.service:
    options: "{{ stead_common_options }}"
  when: inventory_hostname == stead_seed

- name: Start the other nodes
  stead.cluster.service:
    options: "{{ stead_common_options + ['--join=' ~ stead_seed_address] + (['--witness'] if stead_witness else []) }}"
  when: inventory_hostname != stead_seed
  register: stead_service
  throttle: 1

- name: Approve new nodes
  ansible.builtin.command:
    argv: [stead, approve, "{{ stead_service.code }}"]
  delegate_to: "{{ stead_seed }}"
  when: stead_service.code | default(none) is not none
  throttle: 1

- name: Wait for the node
  ansible.builtin.command: systemctl is-active stead
  register: stead_active
  until: stead_active.rc == 0
  retries: 60
  delay: 1
  changed_when: false
