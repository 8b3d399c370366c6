stead_seed_address: "{{ hostvars[stead_seed].stead_address | default(hostvars[stead_seed].ansible_host) }}"
stead_common_options: "{{ ['--listen=' ~ (stead_address | default(ansible_host)), '--name=' ~ inventory_hostname] + stead_options }}"
