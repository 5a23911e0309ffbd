package authz

import (
	"slices"
	"strings"
)

// The roles as in certificates (spiffe://<cluster>/<role>/<name>).
const (
	client  = "client"
	proxy   = "proxy"
	storage = "storage"
	admin   = "admin"
)

// rule says which callers may call a method.
type rule struct {
	roles []string // of the callers that may call it
	// actions: the caller needs one of them. If there are none, the role alone decides, except
	// that role admin always needs the action Admin.
	actions []Action
	// principal: a proxy that calls the method has to name the principal.
	principal bool
	// object is what the caller needs the action on. With anyTopic, the handler asks again for each
	// topic that the request names.
	object string
}

var (
	users    = []string{client, proxy, admin}
	insiders = []string{proxy, storage, admin}
	keepers  = []string{storage, admin}
	nodes    = []string{storage}
	admins   = []string{admin}

	produces     = []Action{Produce}
	reads        = []Action{Read}
	commits      = []Action{Commit}
	receives     = []Action{Receive}
	acks         = []Action{Ack}
	manages      = []Action{Manage}
	either       = slices.Concat(consumeParts, []Action{Produce, Admin}) // a refusal names the first
	creates      = []Action{Produce, Admin}
	joins        = []Action{Join}
	operates     = []Action{Admin}
	impersonates = []Action{Impersonate}
	byRoleOnly   []Action
)

// rules maps full method names to their rules. It is never changed.
var rules = map[string]rule{
	"/log.v1.Log/Produce":       {users, produces, true, defaultTopic},
	"/log.v1.Log/Consume":       {users, reads, true, defaultTopic},
	"/log.v1.Log/ConsumeStream": {users, reads, true, defaultTopic},
	"/log.v1.Log/ProduceStream": {users, produces, true, defaultTopic},
	"/log.v1.Log/GetServers":    {users, either, false, anyTopic}, // a caller with any right at all needs to find the servers
	"/log.v1.Log/GetOffsets":    {users, consumeParts, false, defaultTopic},

	"/log.v1.Topics/Produce":       {users, produces, true, anyTopic},
	"/log.v1.Topics/ProduceBatch":  {users, produces, true, anyTopic},
	"/log.v1.Topics/ProduceStream": {users, produces, true, anyTopic},
	"/log.v1.Topics/Consume":       {users, reads, true, anyTopic},
	"/log.v1.Topics/ConsumeStream": {users, reads, true, anyTopic},
	"/log.v1.Topics/GetOffsets":    {users, consumeParts, true, anyTopic},
	"/log.v1.Topics/ListTopics":    {users, either, true, anyTopic},
	"/log.v1.Topics/CreateTopic":   {users, creates, true, anyTopic},
	"/log.v1.Topics/SetTopic":      {admins, operates, true, anyTopic},
	"/log.v1.Topics/DeleteTopic":   {admins, operates, true, anyTopic},
	"/log.v1.Topics/Commit":        {users, commits, true, anyTopic},
	"/log.v1.Topics/RewindCursor":  {users, manages, true, anyTopic},
	"/log.v1.Topics/ListCursors":   {users, either, true, anyTopic},
	"/log.v1.Topics/DeleteCursor":  {users, manages, true, anyTopic},
	"/log.v1.Topics/Receive":       {users, receives, true, anyTopic},
	"/log.v1.Topics/Ack":           {users, acks, true, anyTopic},
	"/log.v1.Topics/AckStream":     {users, acks, true, anyTopic},
	"/log.v1.Topics/SetQueue":      {users, manages, true, anyTopic},
	"/log.v1.Topics/ListQueues":    {users, either, true, anyTopic},
	"/log.v1.Topics/DeleteQueue":   {users, manages, true, anyTopic},

	"/node.v1.Node/Append":             {insiders, produces, true, anyTopic},
	"/node.v1.Node/Fetch":              {insiders, reads, true, defaultTopic},
	"/node.v1.Node/FetchStream":        {insiders, reads, true, defaultTopic},
	"/node.v1.Node/FetchTopic":         {insiders, reads, true, anyTopic},
	"/node.v1.Node/FetchTopicStream":   {insiders, reads, true, anyTopic},
	"/node.v1.Node/TopicOffsets":       {insiders, consumeParts, true, anyTopic},
	"/node.v1.Node/EnableTopics":       {insiders, produces, true, anyTopic},
	"/node.v1.Node/HoldCursor":         {insiders, reads, true, anyTopic},
	"/node.v1.Node/Finish":             {insiders, acks, true, anyTopic},
	"/node.v1.Node/Offsets":            {insiders, consumeParts, false, defaultTopic},
	"/node.v1.Node/PlanBackup":         {keepers, reads, false, anyTopic},
	"/node.v1.Node/FetchBackup":        {keepers, reads, false, anyTopic},
	"/node.v1.Node/WatchCluster":       {insiders, byRoleOnly, false, everything},
	"/node.v1.Node/Stats":              {insiders, byRoleOnly, false, everything},
	"/node.v1.Node/Join":               {nodes, joins, false, everything},
	"/node.v1.Node/Promise":            {nodes, joins, false, everything},
	"/node.v1.Node/FetchEntries":       {nodes, byRoleOnly, false, everything},
	"/node.v1.Node/FetchCheckpoint":    {nodes, byRoleOnly, false, everything},
	"/node.v1.Node/ReadIndex":          {nodes, byRoleOnly, false, everything},
	"/node.v1.Node/CompareHash":        {nodes, byRoleOnly, false, everything},
	"/node.v1.Node/TransferLeadership": {admins, operates, false, everything},
	"/node.v1.Node/RemovePeer":         {admins, operates, false, everything},
	"/node.v1.Node/ListKeys":           {admins, operates, false, everything},
	"/node.v1.Node/InstallKey":         {admins, operates, false, everything},
	"/node.v1.Node/UseKey":             {admins, operates, false, everything},
	"/node.v1.Node/RemoveKey":          {admins, operates, false, everything},

	"/node.v1.Mirror/Describe":     {admins, reads, false, anyTopic},
	"/node.v1.Mirror/Read":         {admins, reads, false, anyTopic},
	"/node.v1.Mirror/Copy":         {admins, produces, false, anyTopic},
	"/node.v1.Mirror/ChangeLink":   {admins, operates, false, everything},
	"/node.v1.Mirror/ChangeCopies": {admins, operates, false, anyTopic},
	"/node.v1.Mirror/StartTopic":   {admins, operates, false, anyTopic},
}

// IsAudited returns whether every call of the method belongs in the audit log, even if it is
// allowed. That is so if the method changes the cluster. The handler audits a change of a topic, since it
// knows the name.
func IsAudited(method string) bool {
	a := rules[method].actions
	return rules[method].object == everything && len(a) == 1 && (a[0] == Admin || a[0] == Join)
}

// IsRead returns whether the method with that full name hands out records to a reader.
func IsRead(method string) bool { return slices.Equal(rules[method].actions, reads) }

// public lists the services that every role may call. They reveal nothing that needs protection.
var public = []string{
	"/grpc.health.v1.Health/",
	"/grpc.reflection.v1.ServerReflection/",
	"/grpc.reflection.v1alpha.ServerReflection/",
}

// IsPublic returns whether every role may call the method with that full name.
func IsPublic(method string) bool {
	return slices.ContainsFunc(public, func(prefix string) bool { return strings.HasPrefix(method, prefix) })
}

// possible lists the actions that a policy may grant to the holders of a role, for their own
// calls.
var possible = map[string]actionSet{
	client:  setOf(Produce, Consume),
	proxy:   setOf(Impersonate),
	storage: setOf(Join, Produce, Consume),
	admin:   setOf(Produce, Consume, Admin),
}

// granted lists the actions that a role has without a policy.
var granted = map[string]actionSet{
	client:  setOf(Produce, Consume),
	proxy:   setOf(Impersonate),
	storage: setOf(Join),
	admin:   setOf(Produce, Consume, Admin),
}

// represented lists the actions that are possible in calls that a proxy makes for a principal,
// whatever that principal's own role is.
var represented = setOf(Produce, Consume)
