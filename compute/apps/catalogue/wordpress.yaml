x-stead: {timeout: 15m}
services:
  web:
    image: ${IMAGE}
    restart: always
    # The image's script copies WordPress before any apache2 command. Installing it before the server starts keeps
    # visitors away from the setup page.
    entrypoint:
      - /bin/sh
      - -ec
      - |
        docker-entrypoint.sh apache2 -v
        php /etc/stead/install.php
        sync -f /var/www/html
        exec apache2-foreground
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: app
      WORDPRESS_DB_NAME: app
      WORDPRESS_DB_PASSWORD_FILE: /run/secrets/db-password
      WORDPRESS_CONFIG_EXTRA: define('WP_HOME', getenv('SITE_URL')); define('WP_SITEURL', getenv('SITE_URL'));
      SITE_URL: ${URL}
      ADMIN_EMAIL: ${ADMIN_EMAIL}
    secrets: [db-password, admin-password]
    configs: [{source: install, target: /etc/stead/install.php}]
    volumes: [files:/var/www/html]
    depends_on: {db: {condition: service_healthy}}
    healthcheck:
      test: [CMD, php, -r, "exit(@file_get_contents('http://127.0.0.1/wp-links-opml.php') ? 0 : 1);"]
      interval: 15s
      start_period: 10m
    x-stead:
      ingress: {host: "${HOST}", port: 80}
  db:
    image: ${DB_IMAGE}
    restart: always
    environment:
      MARIADB_USER: app
      MARIADB_DATABASE: app
      MARIADB_PASSWORD_FILE: /run/secrets/db-password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db-root-password
      MARIADB_AUTO_UPGRADE: "1"
    secrets: [db-password, db-root-password]
    volumes: [db:/var/lib/mysql]
    stop_grace_period: 1m
    healthcheck: {test: [CMD, healthcheck.sh, --connect, --innodb_initialized], interval: 10s, start_period: 10m}
volumes:
  files:
  db:
secrets:
  db-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.db-password"}
  db-root-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.db-root-password"}
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
configs:
  install:
    content: |
      <?php
      define('WP_INSTALLING', true);
      $$_SERVER['HTTP_HOST'] = parse_url(getenv('SITE_URL'), PHP_URL_HOST);
      // The image cannot send mail.
      function wp_new_blog_notification() {}
      // WordPress exits with status 0 if it cannot reach its database.
      register_shutdown_function(fn() => exit(defined('SETUP_COMPLETE') ? 0 : 1));
      posix_setgid(33);
      posix_setuid(33);
      require '/var/www/html/wp-load.php';
      require ABSPATH . 'wp-admin/includes/upgrade.php';
      if (!is_blog_installed()) {
          wp_install('WordPress', 'admin', getenv('ADMIN_EMAIL'), true, '', file_get_contents('/run/secrets/admin-password'));
      }
      define('SETUP_COMPLETE', true);
