apiVersion: v2
name: etcd
description: A stand-in with the names, selectors, paths, variables and defaults of Bitnami's charts 8 and 12. `layout` chooses one.
version: 0.0.0
