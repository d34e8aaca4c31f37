removeMemberOnContainerTermination: true
auth: {rbac: {create: true}, token: {enabled: true}}
networkPolicy: {allowExternal: true}
persistence: {size: 8Gi}
