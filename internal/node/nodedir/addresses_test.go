package nodedir

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

func openBook(files vfs.FS, path string) (*AddressBook, error) {
	return (&Dir{FS: files, path: path, logger: hclog.NewNullLogger()}).OpenAddressBook(nil)
}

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
	b, err := openBook(disk, "/data")
	require.NoError(t, err)
	members := []membership.Member{
		{ID: "n1.00000001", Role: membership.RoleStorage, RPCAddr: "10.0.0.1:8400"},
		{ID: "proxy.00000002", Role: membership.RoleProxy, RPCAddr: "10.0.0.2:8410"},
	}
	disk.on = true
	require.ErrorIs(t, b.Learn(members), errFull)
	require.Equal(t, "10.0.0.1:8400", b.Address("n1.00000001"), "the address is known although the write failed")
	require.Empty(t, b.Address("proxy.00000002"), "a proxy is not a Raft peer")

	disk.on = false
	require.NoError(t, b.Learn(members))
	again, err := openBook(disk, "/data")
	require.NoError(t, err)
	require.Equal(t, "10.0.0.1:8400", again.Address("n1.00000001"))
}

// A corrupt address book only delays a node, which learns the addresses from gossip again.
func TestAddressBookStartsAnewWhenCorrupt(t *testing.T) {
	for name, text := range map[string]string{"empty": "", "cut off": `{"n1.00000001": "10.0`, "not an object": "[1]", "nothing": "null", "huge": string(make([]byte, 2<<20))} {
		disk := memfs.New()
		require.NoError(t, disk.MkdirAll("/data"))
		require.NoError(t, vfs.WriteFileAtomic(disk, "/data/peers.json", []byte(text)))
		b, err := openBook(disk, "/data")
		require.NoError(t, err, name)
		require.NoError(t, b.Learn([]membership.Member{{ID: "n1.00000001", Role: membership.RoleStorage, RPCAddr: "10.0.0.1:8400"}}), name)
		again, err := openBook(disk, "/data")
		require.NoError(t, err, name)
		require.Equal(t, "10.0.0.1:8400", again.Address("n1.00000001"), name)
	}
}

// Whatever is in the file, a node starts, and learns addresses again.
func FuzzAddressBook(f *testing.F) {
	f.Add([]byte(`{"n1.00000001":"10.0.0.1:8400"}`))
	f.Add([]byte(`null`))
	f.Add([]byte(`{"a":1}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		fs := memfs.New()
		require.NoError(t, vfs.WriteFileAtomic(fs, "/peers.json", text))
		var b *AddressBook
		var err error
		used := testutil.Allocated(func() { b, err = openBook(fs, "/") })
		require.NoError(t, err)
		require.Less(t, used, uint64(1<<20+64*len(text)))
		require.NoError(t, b.Learn([]membership.Member{{ID: "n9.00000009", Role: membership.RoleStorage, RPCAddr: "10.0.0.9:8400"}}))
		require.Equal(t, "10.0.0.9:8400", b.Address("n9.00000009"))
		b, err = openBook(fs, "/")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.9:8400", b.Address("n9.00000009"))
	})
}
