# Runs Quorate in place of bitnami/etcd, on the old volume. Keep the names of your service and its volume, your ports and your
# ETCD_ variables; ETCD_ROOT_PASSWORD works, and ALLOW_NONE_AUTHENTICATION is optional. Bitnami's image has the user, the
# directory and the listener below built in.
services:
  etcd:
    # Where you have pushed Quorate's image, with its tag.
    image: ${QUORATE_IMAGE}
    # The owner of the old files.
    user: "1001"
    environment:
      ETCD_DATA_DIR: /bitnami/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      # Change this to the release of your old image. While it is set, that image can take the volume back.
      ETCD_QUORATE_CLUSTER_VERSION_MAX: "3.5"
    volumes:
      - etcd_data:/bitnami/etcd
    healthcheck:
      # The image has no shell. With a password, also set ETCDCTL_USER=root:PASSWORD above.
      test: [CMD, etcdctl, endpoint, health]
      interval: 10s
volumes:
  etcd_data: {}
