package agent

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/memfs"
)

// fullFS is a filesystem that refuses new files while it is switched on.
type fullFS struct {
	vfs.FS
	on bool
}

var errFull = errors.New("no space left on device")

func (f *fullFS) Create(name string) (vfs.File, error) {
	if f.on {
		return nil, errFull
	}
	return f.FS.Create(name)
}

// A node can run without saving its address book, so it must not stop if a full disk refuses that file.
func TestAddressBookWorksOnAFullDisk(t *testing.T) {
	disk := &fullFS{FS: memfs.New()}
	require.NoError(t, disk.MkdirAll("/data"))
	b, err := openAddressBook(disk, "/data/peers.json", hclog.NewNullLogger())
	require.NoError(t, err)
	members := []membership.Member{
		{ID: "n1.00000001", Role: membership.RoleStorage, RPCAddr: "10.0.0.1:8400"},
		{ID: "proxy.00000002", Role: membership.RoleProxy, RPCAddr: "10.0.0.2:8410"},
	}
	disk.on = true
	require.ErrorIs(t, b.learn(members), errFull)
	require.Equal(t, "10.0.0.1:8400", b.address("n1.00000001"), "the address is known although the write failed")
	require.Empty(t, b.address("proxy.00000002"), "a proxy is not a Raft peer")

	disk.on = false
	require.NoError(t, b.learn(members))
	again, err := openAddressBook(disk, "/data/peers.json", hclog.NewNullLogger())
	require.NoError(t, err)
	require.Equal(t, "10.0.0.1:8400", again.address("n1.00000001"))
}

// A damaged address book only delays a node, which learns the addresses from gossip again.
func TestAddressBookStartsAnewWhenDamaged(t *testing.T) {
	for name, text := range map[string]string{"empty": "", "cut off": `{"n1.00000001": "10.0`, "not an object": "[1]", "nothing": "null", "huge": string(make([]byte, 2<<20))} {
		disk := memfs.New()
		require.NoError(t, disk.MkdirAll("/data"))
		require.NoError(t, vfs.WriteFileAtomic(disk, "/data/peers.json", []byte(text)))
		b, err := openAddressBook(disk, "/data/peers.json", hclog.NewNullLogger())
		require.NoError(t, err, name)
		require.NoError(t, b.learn([]membership.Member{{ID: "n1.00000001", Role: membership.RoleStorage, RPCAddr: "10.0.0.1:8400"}}), name)
		again, err := openAddressBook(disk, "/data/peers.json", hclog.NewNullLogger())
		require.NoError(t, err, name)
		require.Equal(t, "10.0.0.1:8400", again.address("n1.00000001"), name)
	}
}
