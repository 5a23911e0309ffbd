package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestAnAppendOnlyBlockExcludesWhatDeletes(t *testing.T) {
	load := func(name, setting string) error {
		text := minimal + "topic \"" + name + "\" {\nappend_only = true\n" + setting + "\n}\n"
		_, err := config.LoadNode(config.From{Paths: []string{write(t, t.TempDir(), "n.hcl", text)}})
		return err
	}
	require.NoError(t, load("a", `retain_age = "2557d"`))
	require.ErrorContains(t, load("default", ""), "cannot have it")
	require.ErrorContains(t, load("a", `retain_size = "1GiB"`), "topic.a.append_only: a retain_size")
	require.ErrorContains(t, load("a", `keys = "Newest"`), `write "history"`)
}
