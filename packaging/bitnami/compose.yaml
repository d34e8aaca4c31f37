# Runs Quorate in place of bitnami/etcd, on the old volume. Keep the names of your service and its volume, and your own
# ETCD_ variables. The settings below are those that Bitnami's image has built in.
services:
  etcd:
    image: ${QUORATE_IMAGE}
    # The owner of the old files.
    user: "1001"
    environment:
      ETCD_DATA_DIR: /bitnami/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      # The release of the old image. While this is set, that image can take the volume back.
      ETCD_QUORATE_CLUSTER_VERSION_MAX: "3.5"
    volumes:
      - etcd_data:/bitnami/etcd
    healthcheck:
      # The image has no shell. With a password, also set ETCDCTL_USER=root:PASSWORD above.
      test: [CMD, etcdctl, endpoint, health]
      interval: 10s
volumes:
  etcd_data: {}
