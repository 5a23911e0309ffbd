package main

import (
	"go/types"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

const before = `
-- m/pkg/api/v1 --
package v1

var Log_ServiceDesc int

type LogClient interface{ Produce(int) }
type LogServer interface{ Produce(); mustEmbedUnimplementedLogServer() }
type UserClient interface{ Get() }
-- m/pkg/client --
package client

type Client struct{ Address string }

func (*Client) Close() error
func Dial(address string) (*Client, error)

const Most = 5
-- m/pkg/replica --
package replica


type Raft interface{ Apply() }
type Key struct{ Topic string }

func Open(Raft) error

const Newest = 4
`

func declare(t *testing.T, text string) map[string]*types.Package {
	t.Helper()
	packages, err := typeCheck(txtar.Parse([]byte(text)))
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func TestCompareFindsChangesThatBreakImporters(t *testing.T) {
	for _, test := range []struct{ change, to, broken string }{
		{"func Dial(address string)", "func Dial(address string, more ...int)", "m/pkg/client: Dial: changed from"},
		{"func Dial(address string) (*Client, error)", "", "m/pkg/client: Dial: removed"},
		{"func (*Client) Close() error", "", "m/pkg/client: (*Client).Close: removed"},
		{"Address string", "", "m/pkg/client: Client.Address: removed"},
		{"Most = 5", "Most = 6", "m/pkg/client: Most: value changed"},
		{"LogClient interface{ Produce(int) }", "LogClient interface{ }", "m/pkg/api/v1: LogClient.Produce: removed"},
		{"Get()", "Get(); Put()", "m/pkg/api/v1: UserClient.Put: added"}, // not the client of a service
		{"func Open(Raft) error", "", "m/pkg/replica: Open: removed"},
		{"func Open(Raft)", "func Open(Raft, int)", "m/pkg/replica: Open: changed from"},
		{"Raft interface{ Apply() }", "Raft interface{}", "m/pkg/replica: Raft.Apply: removed"},
		{"Apply()", "Apply(int)", "m/pkg/replica: Raft.Apply: changed from"},
		{"Topic string", "Topic string; Bytes []byte", "m/pkg/replica: Key: old is comparable"},
		{"Newest = 4", "Newest int = 5", "m/pkg/replica: Newest: changed from"},
		{"Newest = 4", "Newest = 5", "m/pkg/replica: Newest: value changed"},
		{"Apply()", "Apply(); Barrier()", "m/pkg/replica: Raft.Barrier: added"},
		{"package client", "package client\ntype More struct{}", ""},
		{"Address string", "Address string; Port int", ""},
		{"LogClient interface{ Produce(int) }", "LogClient interface{ Produce(int); Consume(int) }", ""},
		{"LogServer interface{ Produce();", "LogServer interface{ Produce(); Consume();", ""},
	} {
		t.Run(test.change+" -> "+test.to, func(t *testing.T) {
			after := strings.Replace(before, test.change, test.to, 1)
			if after == before {
				t.Fatal("nothing was changed")
			}
			broken := compare(declare(t, before), declare(t, after))
			if test.broken == "" && len(broken) == 0 {
				return
			}
			if test.broken == "" || !slices.ContainsFunc(broken, func(b string) bool { return strings.HasPrefix(b, test.broken) }) {
				t.Fatalf("got %q, want %q", broken, test.broken)
			}
		})
	}
}

func TestAnInternalTypeInASignatureNeedsAnAlias(t *testing.T) {
	const text = `
-- m/internal/trace --
package trace
type Tracing struct{ Options Options }
type Options struct{}
-- m/pkg/agent --
package agent
import "m/internal/trace"
type Deps struct{ Tracing *trace.Tracing }
`
	want := []string{"m/pkg/agent: Deps needs an alias for trace.Tracing"}
	if got := unnamed("m", declare(t, text)); !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	if got := unnamed("m", declare(t, text+"type Tracing = trace.Tracing\n")); got != nil {
		t.Fatalf("got %q despite the alias", got)
	}
}

// A stub declares the same API as its source. Another package is included only as far as a promised one
// exposes it.
func TestStubs(t *testing.T) {
	text := `
-- m/pkg/a --
package a

import "m/pkg/b"

type T[K comparable] struct { F map[K]b.Handed; hidden func() }

func (t *T[K]) M(k K, more ...b.Handed) (n int, err error)
func F[K comparable](f func(K) <-chan K) struct{ A int } {}

type I interface{ b.Handed2; N() }

const Third float64 = 1.0/3
const Text = "a\nb"

type Alias = b.Handed
-- m/pkg/b --
package b

type Handed int

const One Handed = 1

type Handed2 interface { M() }
type Kept struct{}
`
	packages := declare(t, text)
	out := exposedNames("m", []*types.Package{packages["m/pkg/a"]})
	archive := &txtar.Archive{}
	for p, names := range out {
		stub, err := stubOf(p, names)
		if err != nil {
			t.Fatal(err)
		}
		archive.Files = append(archive.Files, txtar.File{Name: p.Path(), Data: stub})
	}
	made := string(txtar.Format(archive))
	if strings.Contains(made, "Kept") || !strings.Contains(made, "const One") {
		t.Fatal(made)
	}
	again := declare(t, made)
	if broken := slices.Concat(compare(packages, again), compare(again, packages)); len(broken) != 1 || broken[0] != "m/pkg/b: Kept: removed" {
		t.Fatalf("%q\n%s", broken, made)
	}
}

func TestStubOfPartlyNamedResults(t *testing.T) {
	p, number := types.NewPackage("m/a", "a"), types.Typ[types.Int]
	results := types.NewTuple(types.NewParam(0, p, "n", number), types.NewParam(0, p, "", number))
	p.Scope().Insert(types.NewFunc(0, p, "F", types.NewSignatureType(nil, nil, nil, nil, results, false)))
	if _, err := stubOf(p, map[string]bool{"F": true}); err != nil {
		t.Fatal(err)
	}
}
