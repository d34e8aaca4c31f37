module quorate.dev/kube/generate

go 1.26.0
