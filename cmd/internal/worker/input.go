package worker

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	recordPrefix = "LOGD_RECORD_"
	// maxVariableBytes is the largest value of a variable, in bytes. It keeps the environment within the kernel's
	// limits, so that a large record cannot prevent the command from starting.
	maxVariableBytes = 32 << 10
)

// RecordEnviron returns a copy of the inherited environment, plus the variables that describe a delivery. The record's
// producer can influence only the values of variables, never their names.
func RecordEnviron(inherited []string, queue record.Consumer, d *logv1.Delivery) []string {
	// An inherited variable would stand in for an omitted one, and describe another record.
	environ := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool { return strings.HasPrefix(v, recordPrefix) })
	var omitted []string
	set := func(name, value string) {
		if len(value) > maxVariableBytes || strings.ContainsRune(value, 0) {
			omitted = append(omitted, name)
		} else {
			environ = append(environ, recordPrefix+name+"="+value)
		}
	}
	r := consume.NewRecordJSON(d.GetRecord())
	key := d.GetRecord().GetKey()
	headers, _ := json.Marshal(append([]consume.HeaderJSON{}, r.Headers...)) // strings and bytes always encode
	set("TOPIC", queue.Topic)
	set("QUEUE", queue.Name)
	if d.Partition != nil {
		set("PARTITION", fmt.Sprint(d.GetPartition()))
	}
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

// prefilledStdin returns a standard input that holds the record's complete value before the command starts. This
// matters because a child in another process group can outlive logd work. If logd work died while it was filling a pipe, that child
// would mistake the truncated value for the complete one, and could use the receipt to mark the record as done.
//
// The input is a pipe if the value fits into one, and a file otherwise.
func prefilledStdin(value []byte) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if fillPipe(int(w.Fd()), value) {
		return r, nil
	}
	_ = r.Close()
	f, err := namelessFile()
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(value, 0); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// fillPipe writes value to an empty pipe without blocking, and returns whether all of it has fitted.
func fillPipe(pipe int, value []byte) bool {
	growPipe(pipe, len(value))
	// The pipe has no reader yet, so a write that blocked would never end.
	if unix.SetNonblock(pipe, true) != nil {
		return false
	}
	n, err := unix.Write(pipe, value)
	return err == nil && n == len(value)
}
