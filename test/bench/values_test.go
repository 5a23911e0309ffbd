package main

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/bench/internal/work"
)

// storedLetters is a topic with a record for each letter.
type storedLetters struct {
	protocol
	letters string
}

func (s storedLetters) ends(_ context.Context, topics []string) (map[string]int, error) {
	return map[string]int{topics[0]: len(s.letters)}, nil
}

func (s storedLetters) read(_ context.Context, _ string, from int, more func([]byte) bool) error {
	for _, letter := range []byte(s.letters[from:]) {
		if !more([]byte{letter}) {
			return nil
		}
	}
	return io.EOF
}

func TestStoredRecordsMustBeTheAcknowledgedOnes(t *testing.T) {
	abc := values{work.Values{Shape: work.Shape{Size: 1}, Data: []byte("abc")}}
	for _, c := range []struct {
		stored    string
		isOrdered bool
		want      string
	}{
		{"-abca", true, ""},
		{"-acba", false, ""},
		{"-acba", true, "number 1 differs"},
		{"-abcx", true, "number 3 differs"},
		{"-abcc", false, "differs"},
		{"-abc", false, "grew by 3"},
		{"-abcab", true, "grew by 5"},
	} {
		s := &system{protocol: storedLetters{letters: c.stored}}
		err := new(bench).scope(c.stored, func() { abc.checkStored(t.Context(), s, []string{"t"}, 1, 4, c.isOrdered) })
		if c.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.want)
		}
	}
}
