removeMemberOnContainerTermination: true
auth: {rbac: {create: true}, token: {enabled: true}}
persistence: {size: 8Gi}
