# Verifies the backup once a day, so that the members need only the public key. It notes a success in the store, where the
# writers' metrics find it. It needs no member, so prefer another cluster: this one would hold the key to its own backup.
# Set the image and the writers' store, and run:
#
#   kubectl create secret generic etcd-backup-key --from-file=backup.key
#   kubectl apply -f backup-verify.yaml
#
# backup-patch.yaml describes the secret etcd-backup. Its credentials must list, read and write.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-backup-verify
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Replace
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: verify
              image: registry.example.com/quorate/etcd:3.7.5-quorate.0.7.0
              command:
                - /usr/local/bin/quorate
                - backup
                - verify
                - --from=s3://backups/statefulset-etcd
                - --identity=/key/backup.key
                - --max-age=10m
              envFrom: [{secretRef: {name: etcd-backup}}]
              resources:
                # It needs memory for the keys, as a member does.
                requests: {cpu: 100m, memory: 500Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: key, mountPath: /key, readOnly: true}
                - {name: work, mountPath: /var/tmp}
          volumes:
            - {name: key, secret: {secretName: etcd-backup-key, defaultMode: 0440}}
            - {name: work, emptyDir: {}}
