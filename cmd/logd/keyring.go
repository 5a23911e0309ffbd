package main

import (
	"context"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/logd-io/logd/cmd/internal/nodes"
	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/cluster/membership"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func keygenCommand() cli.Command {
	return cli.Command{
		Name:     "keygen",
		Synopsis: "Generate a gossip key",
		Long:     "Prints a new random key for gossip_key or a gossip_key_file.",
		Examples: "keygen >gossip.key",
		Setup: func(_ *flag.FlagSet, env cli.Env) cli.Action {
			return func(context.Context, []string) error {
				_, err := fmt.Fprintln(env.Stdout, membership.GenerateKey())
				return err
			}
		},
	}
}

// keyringHelpFooter is the last paragraph in the help of every keyring command.
const keyringHelpFooter = `It asks a node, which asks all members of gossip. Use any node, but make only one change at a
time. The command needs a certificate of role admin.`

// keyringAction returns the action of a command that makes one call and then shows the gossip keys.
func keyringAction(fs *flag.FlagSet, env cli.Env, argCount int, call func(context.Context, nodev1.NodeClient, []string) (*nodev1.Keyring, error)) cli.Action {
	connect := cli.ConnectFlags(fs, env, cli.Node)
	format := cli.FormatFlag(fs)
	return func(ctx context.Context, given []string) error {
		if len(given) != argCount {
			return cli.Usagef("give exactly one argument")
		}
		ring, err := nodes.Call(ctx, connect, func(ctx context.Context, node nodev1.NodeClient) (*nodev1.Keyring, error) {
			ring, err := call(ctx, node, given)
			return ring, nodes.AddTLSAdvice(connect, err)
		})
		if err != nil {
			return err
		}
		return showKeyring(env.Stdout, ring, *format)
	}
}

// keyJSON is a gossip key as -format json writes it.
type keyJSON struct {
	ID       string `json:"id"`
	Has      uint32 `json:"members_with_key"`   // members that accept it
	Encrypts uint32 `json:"members_encrypting"` // members that encrypt with it
	Members  uint32 `json:"members"`            // live members

	Skipped []string `json:"skipped,omitempty"` // members that are down or did not respond
}

func showKeyring(w io.Writer, ring *nodev1.Keyring, format cli.Format) error {
	shown := make([]keyJSON, 0, len(ring.GetKeys()))
	for _, k := range ring.GetKeys() {
		shown = append(shown, keyJSON{ID: k.GetId(), Has: k.GetHas(), Encrypts: k.GetSpeaks(), Members: ring.GetMembers(), Skipped: ring.GetDown()})
	}
	if format == cli.JSON {
		return cli.WriteJSON(w, shown)
	}
	rows := cli.NewRows("KEY", "MEMBERS WITH IT", "MEMBERS ENCRYPTING WITH IT")
	for _, k := range shown {
		rows.Add(k.ID, formatFraction(k.Has, k.Members), formatFraction(k.Encrypts, k.Members))
	}
	if err := rows.Write(w); err != nil {
		return err
	}
	if n := ring.GetMembers() - ring.GetAnswered(); n > 0 {
		fmt.Fprintf(w, "==> %d of %d members have not responded\n", n, ring.GetMembers())
	}
	if down := ring.GetDown(); len(down) > 0 {
		fmt.Fprintf(w, "==> Skipped, because they are down or do not respond: %s\n"+
			"    They keep their old keys. If one of them will return, put the current keys into its key file\n", strings.Join(down, ", "))
	}
	if len(shown) > 1 {
		fmt.Fprint(w, "==> A key rotation is in progress. Nodes keep their keys; a proxy starts with those of its\n"+
			"    configuration: put both keys into its key_file now, the one in use first\n")
	}
	return nil
}

func formatFraction(n, all uint32) string { return fmt.Sprintf("%d of %d", n, all) }

func keyringListCommand() cli.Command {
	return cli.Command{
		Name:     "keyring list",
		Synopsis: "List the gossip keys that the members have",
		Long: `Shows the id of each gossip key, how many members have the key and how many encrypt with it.
The id is the beginning of the key's SHA-256; the command never shows the key itself.
` + keyringHelpFooter,
		Examples: "keyring list -address node1:8400",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return keyringAction(fs, env, 0, func(ctx context.Context, c nodev1.NodeClient, _ []string) (*nodev1.Keyring, error) {
				return c.ListKeys(ctx, &nodev1.ListKeysRequest{})
			})
		},
	}
}

func keyringInstallCommand() cli.Command {
	return cli.Command{
		Name:     "keyring install",
		Synopsis: "Add a gossip key on all members",
		Args:     "<key file>",
		Long: `Adds the key in the file ("-": standard input) on all members. 'logd keygen' makes a key. The
members accept it from then on, but keep encrypting with the old key. If some members did not
get the key, run the command again.

Nodes save the key in their data directory. A proxy saves nothing: add the new key to its
key_file before you restart it.
` + keyringHelpFooter,
		Examples: "keyring install -address node1:8400 new.key",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return keyringAction(fs, env, 1, func(ctx context.Context, c nodev1.NodeClient, args []string) (*nodev1.Keyring, error) {
				key, err := readGossipKey(env, args[0])
				if err != nil {
					return nil, err
				}
				return c.InstallKey(ctx, &nodev1.InstallKeyRequest{Key: key})
			})
		},
	}
}

func readGossipKey(env cli.Env, file string) ([]byte, error) {
	in, err := cli.OpenInput(env, file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	const maxBytes = 4 << 10 // far more than a key
	text, err := io.ReadAll(io.LimitReader(in, maxBytes+1))
	if len(text) > maxBytes {
		err = fmt.Errorf("%s: %w", file, &files.TooLargeError{Limit: maxBytes})
	}
	if err != nil {
		return nil, err
	}
	key, err := membership.ParseKey(string(text))
	if err == nil && len(key) != membership.KeyBytes {
		err = fmt.Errorf("%d bytes instead of %d; make a key with logd keygen", len(key), membership.KeyBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return key, nil
}

// gossipKeyID returns arg if that is the id of a gossip key. Otherwise it returns the id of the gossip key in
// the file arg.
func gossipKeyID(env cli.Env, arg string) (string, error) {
	if _, err := hex.DecodeString(arg); err == nil && len(arg) == len(membership.KeyID(nil)) {
		return arg, nil
	}
	key, err := readGossipKey(env, arg)
	if err != nil {
		return "", err
	}
	return membership.KeyID(key), nil
}

const forceUsage = "continue although storage nodes are down or members do not respond; before you start such a node, put the keys into its configuration and remove gossip.keyring"

// changeKeyAction adds -force, and returns the action of a command whose argument is a gossip key's file or id.
func changeKeyAction(fs *flag.FlagSet, env cli.Env, call func(_ context.Context, _ nodev1.NodeClient, id string, force bool) (*nodev1.Keyring, error)) cli.Action {
	force := fs.Bool("force", false, forceUsage)
	return keyringAction(fs, env, 1, func(ctx context.Context, c nodev1.NodeClient, args []string) (*nodev1.Keyring, error) {
		id, err := gossipKeyID(env, args[0])
		if err != nil {
			return nil, err
		}
		return call(ctx, c, id, *force)
	})
}

func keyringUseCommand() cli.Command {
	return cli.Command{
		Name:     "keyring use",
		Synopsis: "Make all members encrypt with a gossip key",
		Args:     "<key file or id>",
		Long: `Makes all members encrypt with a key, which you give as a file or as the id that 'logd keyring
list' shows. The command fails if a live member, which may be a proxy, does not have the key,
or if a node is down.
` + keyringHelpFooter,
		Examples: "keyring use -address node1:8400 new.key",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return changeKeyAction(fs, env, func(ctx context.Context, c nodev1.NodeClient, id string, force bool) (*nodev1.Keyring, error) {
				return c.UseKey(ctx, &nodev1.UseKeyRequest{Id: id, Force: force})
			})
		},
	}
}

func keyringRemoveCommand() cli.Command {
	return cli.Command{
		Name:     "keyring remove",
		Synopsis: "Remove a gossip key on all members",
		Args:     "<key file or id>",
		Long: `Removes a key on all members. Give it as a file or as the id that 'logd keyring list' shows.
The command fails if a member still encrypts with the key, or if a node is down. A process
that has no other key loses its connection to gossip.
` + keyringHelpFooter,
		Examples: "keyring remove -address node1:8400 old.key",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return changeKeyAction(fs, env, func(ctx context.Context, c nodev1.NodeClient, id string, force bool) (*nodev1.Keyring, error) {
				return c.RemoveKey(ctx, &nodev1.RemoveKeyRequest{Id: id, Force: force})
			})
		},
	}
}
