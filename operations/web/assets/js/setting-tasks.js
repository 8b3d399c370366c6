// @ts-check
// The settings that most operators change, by task.

/** The title of each task, and a label for each of its settings. @type {Record<string, Record<string, string>>} */
export const TASKS = {
  'Address and encryption': {
    'cluster.name': 'Name',
    'web.standard_ports': 'Addresses without a port number',
    'tls.mode': 'Encryption (TLS)',
    'tls.names': 'Other names in the certificate',
    'acme.cluster_name': 'Certificate from Let’s Encrypt',
  },
  'Deleted files and disk space': {
    'gc.retention_days': 'Days to keep deleted and replaced files',
    'trash.keep_days': 'Days to keep deleted buckets, apps and databases',
    'alerts.min_free_percent': 'Free space below which to warn, in percent',
  },
  'Checks of disks and backups': {
    'backup.max_age_hours': 'Hours after which a backup is overdue',
    'scrub.every_hours': 'Hours between checks of all data',
    'smart.enabled': 'Disk health (SMART)',
  },
  'Updates of apps': {
    'apps.auto_update': 'Automatic updates',
    'apps.update_cron': 'Schedule',
    'apps.update_time_zone': 'Time zone',
  },
  'Sign-in and remote access': {
    'signin.max_failures': 'Failed sign-ins before a block',
    'signin.block_secs': 'Seconds that a block lasts',
    'vpn.endpoint': 'Public address for remote access',
  },
};
