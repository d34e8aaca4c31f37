# Backs up the member in kubeadm's static pod, which may be Go etcd. Set the image, the store and the public key, and copy
# this file into /etc/kubernetes/manifests on each node of the control plane. As a pod of its own, it does not restart the
# member, and `kubeadm upgrade` leaves it alone.
#
# The API shows a static pod's variables to its readers. So the store's keys are in /etc/quorate-backup/credentials, in the
# format of ~/.aws/credentials.
apiVersion: v1
kind: Pod
metadata:
  name: etcd-backup
  namespace: kube-system
  labels: {app.kubernetes.io/name: etcd-backup}
spec:
  hostNetwork: true
  priorityClassName: system-cluster-critical
  securityContext:
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: backup
      image: registry.example.com/quorate/etcd:3.7.5-quorate.0.7.0
      command:
        - /usr/local/bin/quorate
        - backup
        - run
        - --data-dir=/var/lib/etcd
        # Each cluster needs its own prefix.
        - --to=s3://backups/kubeadm-etcd
        - --recipient=PUBLIC_KEY
        # Prometheus scrapes the node's address. The page has only ages and counters.
        - --listen-metrics=:2382
        - --endpoints=https://127.0.0.1:2379
        - --cacert=/pki/ca.crt
        - --cert=/pki/healthcheck-client.crt
        - --key=/pki/healthcheck-client.key
      env:
        - {name: AWS_SHARED_CREDENTIALS_FILE, value: /settings/credentials}
        - {name: AWS_REGION, value: us-east-1}
      ports:
        - {name: backup-metrics, containerPort: 2382}
      resources:
        requests: {cpu: 50m, memory: 200Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        # The CIS benchmark gives the data directory to the user etcd, with mode 0700. The host's files are mounted read-only.
        capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/etcd, readOnly: true}
        - {name: pki, mountPath: /pki, readOnly: true}
        - {name: settings, mountPath: /settings, readOnly: true}
        - {name: work, mountPath: /var/tmp}
  volumes:
    - {name: data, hostPath: {path: /var/lib/etcd, type: Directory}}
    - {name: pki, hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}}
    - {name: settings, hostPath: {path: /etc/quorate-backup, type: Directory}}
    - {name: work, emptyDir: {}}
