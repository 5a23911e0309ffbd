package main

import "testing"

func TestServeWarnsThatItIgnoresTheTokenFile(t *testing.T) {
	t.Parallel()
	s := shell{t, []string{"LOGD_TOKEN_FILE=secret", "LOGD_LOG_SEGMENT_SIZE=4MiB"}}
	s.prepare("serve -data-dir data -listen 127.0.0.1:0 -ports-admin 0").start().waitOutput(`ignoring LOGD_TOKEN_FILE.*required_token\W+none`)
}
