# The kinds of values that APISIX' chart passes on.
enabled: true
prefix: /routes
timeout: 10
auth: {rbac: {create: false, rootPassword: ""}, tls: {enabled: false, verify: true}}
containerSecurityContext: {enabled: false}
service: {port: 2379}
autoCompactionMode: periodic
autoCompactionRetention: 2h
