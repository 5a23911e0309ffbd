apiVersion: v2
name: logd
description: A replicated commit log that programs use as if it were local
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.29.0-0"
home: https://github.com/logd-io/logd
