apiVersion: v2
name: logproxy
description: Helpers that add a logproxy sidecar to your chart's pods
type: library
version: 0.7.0
kubeVersion: ">=1.29.0-0"
home: https://github.com/logd-io/logd
