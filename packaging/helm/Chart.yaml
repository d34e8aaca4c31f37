apiVersion: v2
name: quorate
description: etcd in Rust. The members found, resize and repair their cluster without an operator.
version: 0.7.0
appVersion: 3.7.5-quorate.0.7.0
kubeVersion: ">=1.25.0-0"
