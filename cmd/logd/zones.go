package main

// The container image has no time zones, and TZ may name one. These apply only if the system lacks the zone.
import _ "time/tzdata"
