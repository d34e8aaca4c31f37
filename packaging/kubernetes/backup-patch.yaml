# Adds a continuous backup to each pod of etcd.yaml. Set the image, the store and the public key, and run:
#
#   kubectl create secret generic etcd-backup --from-literal=AWS_ACCESS_KEY_ID=… --from-literal=AWS_SECRET_ACCESS_KEY=…
#   kubectl patch statefulset etcd --patch-file backup-patch.yaml
#
# The secret may also hold AWS_REGION, AWS_ENDPOINT_URL and, with authentication, ETCDCTL_USER and ETCDCTL_PASSWORD.
# A pod reads them only at its start. For a password that changes, mount it, and add --password-file.
spec:
  template:
    spec:
      containers:
        - name: backup
          image: registry.example.com/quorate/etcd:3.7.5-quorate.0.7.0
          command:
            - /usr/local/bin/quorate
            - backup
            - run
            - --data-dir=/var/lib/etcd/data
            # Each cluster needs its own prefix.
            - --to=s3://backups/statefulset-etcd
            - --recipient=PUBLIC_KEY
            - --listen-metrics=:2382
            # A container that exits would make the pod unready, and take the member from its clients.
            - --keep-trying
          envFrom: [{secretRef: {name: etcd-backup}}]
          ports:
            - {name: backup-metrics, containerPort: 2382}
          resources:
            requests: {cpu: 50m, memory: 200Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd, readOnly: true}
            - {name: backup-work, mountPath: /var/tmp}
      volumes:
        - {name: backup-work, emptyDir: {}}
