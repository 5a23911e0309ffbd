package promises

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/wire/record"
)

// A released setting keeps its name in configuration files, its type, and its environment variable.
func TestReleasedSettings(t *testing.T) {
	node := settings("logd", "LOGD_", reflect.TypeFor[config.Node](), "")
	proxy := settings("logproxy", "LOGPROXY_", reflect.TypeFor[config.Proxy](), "")
	mirror := settings("logd mirror", "LOGD_", reflect.TypeFor[config.MirrorFile](), "")
	RequireKept(t, "settings", slices.Concat(node, proxy, mirror))
}

func settings(program, prefix string, block reflect.Type, path string) (lines []string) {
	for i := range block.NumField() {
		f := block.Field(i)
		name, kind, _ := strings.Cut(f.Tag.Get("hcl"), ",")
		if name == "" {
			continue
		}
		line := program + " " + path + name
		switch {
		case kind == "block" && f.Type.Kind() == reflect.Slice:
			// A repeated block has no environment variables.
			lines = append(lines, settings(program, "", f.Type.Elem(), path+name+".*.")...)
		case kind == "block":
			lines = append(lines, settings(program, prefix, f.Type, path+name+".")...)
		default:
			lines = append(lines, line+" "+strings.TrimPrefix(f.Type.String(), "*"))
			if prefix != "" {
				lines = append(lines, line+" or "+prefix+strings.ToUpper(strings.ReplaceAll(path+name, ".", "_")))
			}
		}
	}
	return lines
}

// Scripts rely on a command's exit code.
func TestReleasedExitCodes(t *testing.T) {
	var lines []string
	for what, err := range map[string]error{
		"success": nil, "a failure": errors.New("it broke"), "a mistake in the command line": cli.Usagef("what?"),
		"a fault after which the process must not go on": &cli.FatalError{Err: errors.New("fsync failed")},
	} {
		command := cli.Command{Name: "try", Setup: func(*flag.FlagSet, cli.Env) cli.Action {
			return func(context.Context, []string) error { return err }
		}}
		code := cli.Main(t.Context(), "logd", "v0", []cli.Command{command}, cli.Env{Stdout: io.Discard, Stderr: io.Discard}, []string{"try"})
		lines = append(lines, fmt.Sprintf("%d: %s", code, what))
	}
	RequireKept(t, "exit-codes", lines)
}

// Clients and policies spell out these names, but make promises lets the values of their constants change. It does check
// the reasons of errors and the keys of their metadata, which are constants of package apierr.
func TestReleasedNames(t *testing.T) {
	var lines []string
	add := func(kind string, names ...string) {
		for _, name := range names {
			lines = append(lines, kind+" "+name)
		}
	}
	add("metadata", record.MetadataRequestID, record.MetadataSession, record.MetadataRoutingKey, record.MetadataPosition,
		record.MetadataPrincipal, record.MetadataCluster, record.MetadataMaxRecordSize, record.MetadataSentAt, record.MetadataPushback,
		record.MetadataSizeLimit, record.MetadataLogTopic, record.MetadataNode, record.MetadataLocations)
	add("record header", record.HeaderDeadQueue, record.HeaderDeadOffset, record.HeaderDeadAttempts, record.HeaderDeadCause,
		record.HeaderDeadReason, record.HeaderOnlyQueue, record.HeaderErased, record.HeaderWriter, record.HeaderSalt)
	add("topic suffix", record.DeadSuffix)
	add("health service", record.HealthLeader)
	for a := authz.Action(0); !strings.HasPrefix(a.String(), "action "); a++ {
		add("policy action", a.String())
	}
	RequireKept(t, "names", lines)
}

func TestMissingIsFound(t *testing.T) {
	require.Equal(t, []string{"b c"}, missing([]string{"a", "b c", "d"}, []string{"a", "b", "d", "e"}))
}
