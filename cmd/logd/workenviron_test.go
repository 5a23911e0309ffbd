package main

import (
	"testing"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/test/promises"
)

// The commands that logd work runs rely on these variables and the form of their values: see docs/promises.md.
func TestReleasedWorkEnvironment(t *testing.T) {
	r := &logv1.Record{Offset: 7, Timestamp: 1, Key: []byte("k"), Headers: []*logv1.Header{{Key: "h", Value: []byte("v")}}}
	d := &logv1.Delivery{Record: r, Attempt: 2, Receipt: "receipt"}
	promises.RequireKept(t, "work-environment", recordEnviron(nil, record.Consumer{Topic: "orders", Name: "mail"}, d))
}
