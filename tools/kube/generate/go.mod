module quorate.dev/kube/generate

go 1.27.0
