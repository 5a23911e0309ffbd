package recordjson_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func dueOf(field string) (recordjson.Due, error) {
	line, err := recordjson.ParseLine([]byte(`{"value":"v","append_time":"any","due":` + field + "}"))
	return line.Due, err
}

func TestFormsOfDue(t *testing.T) {
	at := recordjson.Due{IsSet: true, At: 1709283600e9}
	for field, want := range map[string]recordjson.Due{
		`null`: {}, `"0s"`: {IsSet: true}, `"0001-01-01T00:00:00Z"`: {IsSet: true}, `"366d"`: {IsSet: true, Delay: record.MaxDelay},
		`"2024-03-01T10:00:00+01:00"`: at, `"2024-03-01 09:00"`: at, `1709283600`: at, `"1709283600000"`: at, `"@1709283600"`: at,
	} {
		got, err := dueOf(field)
		require.NoError(t, err, field)
		require.Equal(t, want, got, field)
	}
	for _, field := range []string{`""`, `60`, `true`, `[]`, `"-1h"`, `"367d"`, `"9999-01-01"`, `9999999999`, `"01/02/2024"`} {
		_, err := dueOf(field)
		require.ErrorContains(t, err, "due: ", field)
	}
}

func TestOnlyADueTimeThatLiesAheadIsShown(t *testing.T) {
	ahead := time.Now().Add(time.Hour).UnixNano()
	require.Equal(t, ahead, recordjson.DueAhead(&logv1.Record{Due: ahead}))
	require.Zero(t, recordjson.DueAhead(&logv1.Record{Due: time.Now().Add(-time.Hour).UnixNano()}))
}

func checkDue(t *testing.T, text string) {
	due, err := dueOf(fmt.Sprintf("%q", text))
	require.Equal(t, err == nil, due.IsSet, "%q is neither refused nor used", text)
	require.True(t, 0 <= due.Delay && due.Delay <= record.MaxDelay, text)
	require.LessOrEqual(t, due.At, time.Now().Add(record.MaxDelay).UnixNano(), text)
}

func TestRandomDueTimes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	pieces := []string{"1", "999", "709283600", "d", "h", "-", ".", "@", " ", "2024", "-03-01", "T09:00:00", "Z"}
	for range 5000 {
		text := ""
		for range random.IntN(5) {
			text += pieces[random.IntN(len(pieces))]
		}
		checkDue(t, text)
	}
}

func FuzzDue(f *testing.F) {
	f.Add("1d12h")
	f.Add("1709283600.5")
	f.Fuzz(checkDue)
}
