package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

const (
	recordPrefix = "LOGD_RECORD_"
	// maxVariableBytes is the largest value of a variable, in bytes. It keeps the environment within the kernel's
	// limits, so that a large record cannot prevent the command from starting.
	maxVariableBytes = 32 << 10
)

// recordEnviron returns a copy of the inherited environment, plus the variables that describe a delivery. The record's
// producer can influence only the values of variables, never their names.
func recordEnviron(inherited []string, queue record.Consumer, d *logv1.Delivery) []string {
	environ := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool { return strings.HasPrefix(v, recordPrefix) })
	var omitted []string
	set := func(name, value string) {
		if len(value) > maxVariableBytes || strings.ContainsRune(value, 0) {
			omitted = append(omitted, name)
		} else {
			environ = append(environ, recordPrefix+name+"="+value)
		}
	}
	r, key := newRecordJSON(d.GetRecord()), d.GetRecord().GetKey()
	headers, _ := json.Marshal(append([]headerJSON{}, r.Headers...)) // strings and bytes always encode
	set("TOPIC", queue.Topic)
	set("QUEUE", queue.Name)
	set("OFFSET", fmt.Sprint(r.Offset))
	set("TIME", r.Time)
	set("ATTEMPT", fmt.Sprint(d.GetAttempt()))
	set("RECEIPT", d.GetReceipt())
	set("KEY", string(key))
	set("KEY_BASE64", base64.StdEncoding.EncodeToString(key))
	set("HEADERS", string(headers))
	set("OMITTED", strings.Join(omitted, " "))
	return environ
}
