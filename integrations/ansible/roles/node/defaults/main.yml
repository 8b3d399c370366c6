# The Debian package, on the control node unless stead_package_remote is true.
stead_package: ""
stead_package_remote: false
# The host that creates the cluster, or any member of an existing one.
stead_seed: "{{ ansible_play_hosts_all[0] }}"
# Set stead_address for each host if ansible_host is not the IP address that the other nodes reach.
stead_witness: false
# Further options of `stead service install`, such as --enable=apps.
stead_options: []
