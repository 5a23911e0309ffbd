package recordjson_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func lineWith(fields string) (recordjson.Line, error) {
	return recordjson.ParseLine([]byte(`{"value":"",` + fields + "}"))
}

func TestFormsOfIDsAndPriorities(t *testing.T) {
	for _, fields := range []string{`"id":7,"priority":3`, `"id":"7","priority":"3"`, `"id":7,"priority":3.0,"due":null`} {
		line, err := lineWith(fields)
		require.NoError(t, err)
		require.Equal(t, "7", line.ID)
		require.EqualValues(t, 3, line.Due.Priority)
	}
	for fields, want := range map[string]string{
		`"priority":0`: `like 3, not "0"`, `"priority":"high"`: `not "high"`, `"priority":1.5`: `not "1.5"`, `"priority":1,"due":"1h"`: "either",
		`"id":""`: "0 bytes", `"id":true`: "neither", `"id":"` + strings.Repeat("x", 513) + `"`: "512", `"key":"k","tombstone":true,"priority":1`: "at once",
	} {
		_, err := lineWith(fields)
		require.ErrorContains(t, err, want)
	}
	_, err := recordjson.Fields{ID: "n"}.Line([]byte(`{"n":null}`))
	require.ErrorContains(t, err, `write "n?"`)
}

// checkJob requires that a node understands every accepted line as it was meant.
func checkJob(t *testing.T, id, priority string) {
	line, err := lineWith(`"id":` + id + `,"priority":` + priority)
	if err != nil {
		return
	}
	req, err := proto.Marshal(&logv1.AddJobsRequest{Jobs: []*logv1.NewJob{line.Job("t")}})
	require.NoError(t, err)
	parts, ids, err := record.ParseAddJobs(req, record.MaxBytes)
	require.NoError(t, err)
	require.Equal(t, line.ID, strings.Join(ids, ""))
	require.Equal(t, line.Due.Priority, parts[0].When.Priority)
}

func TestRandomJobs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	pieces := []string{"", "", "", "1", "9", "0", ".0", "-", `"`, "null", `"é"`, `"\ud800"`, "[]"}
	value := func() string { return pieces[random.IntN(len(pieces))] + pieces[random.IntN(len(pieces))] }
	for range 3000 {
		checkJob(t, value(), value())
	}
}

func FuzzJob(f *testing.F) {
	f.Add(`"a"`, "3")
	f.Fuzz(checkJob)
}
