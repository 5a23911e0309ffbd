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
	roles []string // the roles of the callers that may call it
	// actions: the caller needs one of them, and a refusal suggests the first. If there are none, the role alone decides,
	// except that role admin always needs the action Admin.
	actions []Action
	// needsPrincipal: a proxy that calls the method has to name the principal.
	needsPrincipal bool
	// object is what the caller needs the action on. With anyTopic, the handler asks again for each
	// topic that the request names.
	object string
}

var (
	userRoles     = []string{client, proxy, admin}
	internalRoles = []string{proxy, storage, admin}
	managerRoles  = []string{proxy, admin}
	commandRoles  = []string{client, admin}
	nodeRoles     = []string{storage}
	adminRoles    = []string{admin}

	produces         = []Action{Produce}
	reads            = []Action{Read}
	commits          = []Action{Commit}
	receives         = []Action{Receive}
	acks             = []Action{Ack}
	managesConsumers = []Action{ManageConsumers}
	usesGroups       = []Action{Group}
	usesTransactions = []Action{Transaction}
	transactionOrAny = slices.Concat(usesTransactions, anyAction)
	groupOrAny       = slices.Concat(usesGroups, anyAction)
	produceOrAny     = slices.Concat(produces, anyOrGroup)
	anyOrGroup       = slices.Concat(anyAction, usesGroups)
	anyAction        = slices.Concat(consumeParts, []Action{Produce, Admin, Manage})
	creates          = []Action{Produce, Admin, Manage}
	manages          = []Action{Admin, Manage}
	joins            = []Action{Join}
	operates         = []Action{Admin}
	impersonates     = []Action{Impersonate}
	byRoleOnly       []Action
)

// rules maps full method names to their rules. It is never changed.
var rules = map[string]rule{
	"/log.v1.Log/Produce":       {userRoles, produces, true, defaultTopic},
	"/log.v1.Log/Consume":       {userRoles, reads, true, defaultTopic},
	"/log.v1.Log/ConsumeStream": {userRoles, reads, true, defaultTopic},
	"/log.v1.Log/ProduceStream": {userRoles, produces, true, defaultTopic},
	"/log.v1.Log/GetServers":    {userRoles, anyAction, false, anyTopic}, // every client needs to find the servers
	"/log.v1.Log/GetOffsets":    {userRoles, consumeParts, false, defaultTopic},

	"/log.v1.Topics/Produce":            {userRoles, produces, true, anyTopic},
	"/log.v1.Topics/ProduceBatch":       {userRoles, produces, true, anyTopic},
	"/log.v1.Topics/ProduceStream":      {userRoles, produces, true, anyTopic},
	"/log.v1.Topics/Consume":            {userRoles, reads, true, anyTopic},
	"/log.v1.Topics/ConsumeStream":      {userRoles, reads, true, anyTopic},
	"/log.v1.Topics/GetOffsets":         {userRoles, consumeParts, true, anyTopic},
	"/log.v1.Topics/ListTopics":         {userRoles, anyAction, true, anyTopic},
	"/log.v1.Topics/CreateTopic":        {userRoles, creates, true, anyTopic},
	"/log.v1.Topics/SetTopic":           {managerRoles, manages, true, anyTopic},
	"/log.v1.Topics/TrimTopic":          {managerRoles, manages, true, anyTopic},
	"/log.v1.Topics/DeleteTopic":        {managerRoles, manages, true, anyTopic},
	"/log.v1.Topics/Erase":              {managerRoles, manages, true, anyTopic},
	"/log.v1.Topics/ProduceBatchStream": {userRoles, produces, true, anyTopic},
	"/log.v1.Topics/GetErasure":         {managerRoles, manages, true, anyTopic},
	"/log.v1.Topics/Commit":             {userRoles, commits, true, anyTopic},
	"/log.v1.Topics/RewindCursor":       {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Topics/ListCursors":        {userRoles, anyAction, true, anyTopic},
	"/log.v1.Topics/DeleteCursor":       {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Topics/Receive":            {userRoles, receives, true, anyTopic},
	"/log.v1.Topics/Ack":                {userRoles, acks, true, anyTopic},
	"/log.v1.Topics/AckStream":          {userRoles, acks, true, anyTopic},
	"/log.v1.Topics/SetQueue":           {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Topics/ListQueues":         {userRoles, anyAction, true, anyTopic},
	"/log.v1.Topics/DeleteQueue":        {userRoles, managesConsumers, true, anyTopic},

	"/log.v1.Jobs/Schedule": {userRoles, produces, true, anyTopic},
	"/log.v1.Jobs/Add":      {userRoles, produces, true, anyTopic},
	"/log.v1.Jobs/Retry":    {userRoles, acks, true, anyTopic},
	"/log.v1.Jobs/Release":  {userRoles, acks, true, anyTopic},
	"/log.v1.Jobs/Get":      {userRoles, receives, true, anyTopic},
	"/log.v1.Jobs/List":     {userRoles, receives, true, anyTopic},
	"/log.v1.Jobs/Find":     {userRoles, receives, true, anyTopic},
	"/log.v1.Jobs/Move":     {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Jobs/Cancel":   {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Jobs/Redrive":  {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Jobs/Purge":    {userRoles, managesConsumers, true, anyTopic},
	"/log.v1.Jobs/Rewind":   {userRoles, managesConsumers, true, anyTopic},

	"/log.v1.Jobs/GetOffsets": {userRoles, slices.Concat(consumeParts, manages), true, anyTopic}, // a trim needs it too

	"/log.v1.Keys/Get":       {userRoles, reads, true, anyTopic},
	"/log.v1.Keys/Read":      {userRoles, reads, true, anyTopic},
	"/log.v1.Keys/GetMany":   {userRoles, reads, true, anyTopic},
	"/log.v1.Keys/ReadRange": {userRoles, reads, true, anyTopic},
	"/log.v1.Keys/Append":    {userRoles, produces, true, anyTopic},
	"/log.v1.Keys/Delete":    {userRoles, produces, true, anyTopic},

	"/log.v1.Groups/List":     {userRoles, groupOrAny, true, anyTopic},
	"/log.v1.Groups/Describe": {userRoles, usesGroups, true, anyTopic},
	"/log.v1.Groups/Reset":    {userRoles, managesConsumers, true, anyTopic},

	"/log.v1.Transactions/List":  {userRoles, transactionOrAny, true, anyTopic},
	"/log.v1.Transactions/Abort": {userRoles, transactionOrAny, true, anyTopic},

	"/node.v1.Node/Append":             {internalRoles, produces, true, anyTopic},
	"/node.v1.Node/AppendKafka":        {internalRoles, produces, true, anyTopic},
	"/node.v1.Node/FetchKeys":          {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/FetchKeyRange":      {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/FetchKey":           {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/GatherKeys":         {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/FetchTopic":         {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/FetchTopicStream":   {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/TopicOffsets":       {internalRoles, consumeParts, true, anyTopic},
	"/node.v1.Node/HoldCursor":         {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/Finish":             {internalRoles, acks, true, anyTopic},
	"/node.v1.Node/PlanBackupPages":    {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/FetchBackupPages":   {internalRoles, reads, true, anyTopic},
	"/node.v1.Node/WatchCluster":       {internalRoles, byRoleOnly, false, everything},
	"/node.v1.Node/Stats":              {internalRoles, byRoleOnly, false, everything},
	"/node.v1.Node/Tunnel":             {commandRoles, anyAction, false, anyTopic}, // the destination authorizes each call inside
	"/node.v1.Node/Join":               {nodeRoles, joins, false, everything},
	"/node.v1.Node/Promise":            {nodeRoles, joins, false, everything},
	"/node.v1.Node/FetchEntries":       {nodeRoles, byRoleOnly, false, everything},
	"/node.v1.Node/StreamCheckpoint":   {nodeRoles, byRoleOnly, false, everything},
	"/node.v1.Node/ReadIndex":          {nodeRoles, byRoleOnly, false, everything},
	"/node.v1.Node/CompareHash":        {nodeRoles, byRoleOnly, false, everything},
	"/node.v1.Node/TransferLeadership": {adminRoles, operates, false, everything},
	"/node.v1.Node/RemovePeer":         {adminRoles, operates, false, everything},
	"/node.v1.Node/ForceVote":          {adminRoles, operates, false, everything},
	"/node.v1.Node/Upgrade":            {adminRoles, operates, false, everything},
	"/node.v1.Node/ListKeys":           {adminRoles, operates, false, everything},
	"/node.v1.Node/InstallKey":         {adminRoles, operates, false, everything},
	"/node.v1.Node/UseKey":             {adminRoles, operates, false, everything},
	"/node.v1.Node/RemoveKey":          {adminRoles, operates, false, everything},

	"/node.v1.Kafka/FetchPartitions":      {managerRoles, reads, true, anyTopic},
	"/node.v1.Kafka/ListOffsets":          {managerRoles, reads, true, anyTopic},
	"/node.v1.Kafka/DescribeTopics":       {managerRoles, anyOrGroup, true, anyTopic},
	"/node.v1.Kafka/ChangeTopics":         {managerRoles, produceOrAny, true, anyTopic},
	"/node.v1.Kafka/JoinGroup":            {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/SyncGroup":            {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/Heartbeat":            {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/ConsumerHeartbeat":    {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/LeaveGroup":           {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/DescribeGroups":       {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/ListGroups":           {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/CommitOffsets":        {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/FetchOffsets":         {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/DeleteOffsets":        {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/DeleteGroups":         {managerRoles, usesGroups, true, anyTopic},
	"/node.v1.Kafka/Transact":             {managerRoles, usesTransactions, true, anyTopic},
	"/node.v1.Kafka/DescribeTransactions": {managerRoles, transactionOrAny, true, anyTopic},

	"/node.v1.Mirror/DescribePages": {adminRoles, reads, false, anyTopic},
	"/node.v1.Mirror/ReadPages":     {adminRoles, reads, false, anyTopic},
	"/node.v1.Mirror/Copy":          {adminRoles, produces, false, anyTopic},
	"/node.v1.Mirror/ChangeLink":    {adminRoles, operates, false, everything},
	"/node.v1.Mirror/ChangeCopies":  {adminRoles, operates, false, anyTopic},
	"/node.v1.Mirror/StartTopic":    {managerRoles, manages, true, anyTopic},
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

// proxiedActions lists the actions that are possible in calls that a proxy makes for a principal,
// whatever that principal's own role is. canManage decides about Manage.
var proxiedActions = setOf(Produce, Consume)
