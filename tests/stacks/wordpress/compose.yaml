services:
  db:
    image: localhost/zoo/mariadb:${RELEASE}
    restart: always
    environment:
      MARIADB_ROOT_PASSWORD: example
    volumes:
      - db:/var/lib/mysql
      - ./init.sql:/docker-entrypoint-initdb.d/init.sql:ro
  wordpress:
    image: localhost/zoo/wordpress:${RELEASE}
    restart: always
    depends_on: [db]
    ports: ["8080:80"]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_PASSWORD: example
    volumes:
      - uploads:/var/lib/wordpress/wp-content/uploads
volumes:
  db:
  uploads:
