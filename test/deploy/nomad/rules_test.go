package nomad_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

// checkRules returns the mistakes for which Nomad refuses a job, and those with which it runs a job badly.
func checkRules(job *api.Job) error {
	var r rules
	for _, g := range job.TaskGroups {
		r.checkUpdate(*job.Type, g)
		r.checkNetwork(g)
		for _, task := range g.Tasks {
			r.checkRestart(*job.Type, task)
			r.checkTemplates(task)
			for _, m := range task.VolumeMounts {
				r.need(g.Volumes[*m.Volume] != nil, "the group has no volume %s", *m.Volume)
			}
		}
	}
	return errors.Join(r.broken...)
}

type rules struct{ broken []error }

func (r *rules) need(ok bool, format string, args ...any) {
	if !ok {
		r.broken = append(r.broken, fmt.Errorf(format, args...))
	}
}

func (r *rules) checkUpdate(jobType string, g *api.TaskGroup) {
	u := g.Update
	if jobType == api.JobTypeSystem {
		r.need(*g.Count == 1, "a system job's count must be 1")
		r.need(u != nil && *u.Stagger >= 5*time.Minute, "stagger must be at least 5m: before Nomad 1.11, nothing else slows a bad update")
	}
	if u == nil {
		return
	}
	r.need(*u.MinHealthyTime < *u.HealthyDeadline, "min_healthy_time %s must be below healthy_deadline %s", u.MinHealthyTime, u.HealthyDeadline)
	if deadline := *u.ProgressDeadline; deadline != 0 {
		r.need(!*u.AutoRevert, "auto_revert waits for progress_deadline %s: set that to 0", deadline)
		r.need(*u.HealthyDeadline < deadline, "healthy_deadline %s must be below progress_deadline %s", u.HealthyDeadline, deadline)
		for _, task := range g.Tasks {
			r.need(*task.KillTimeout <= deadline, "kill_timeout %s exceeds progress_deadline %s", task.KillTimeout, deadline)
		}
	}
}

func (r *rules) checkNetwork(g *api.TaskGroup) {
	var labels []string
	for _, n := range g.Networks {
		for _, p := range n.DynamicPorts {
			labels = append(labels, p.Label)
			r.need(p.Label != "gossip" || p.To == 0, "gossip would send from the host's port %d, which it has not reserved", p.To)
		}
	}
	for _, s := range g.Services {
		r.need(slices.Contains(labels, s.PortLabel), "the group has no port %s", s.PortLabel)
		for _, c := range s.Checks {
			r.need(min(c.Interval, c.Timeout) >= time.Second, "a check's interval and timeout must be at least 1s")
		}
	}
}

func (r *rules) checkRestart(jobType string, task *api.Task) {
	p := task.RestartPolicy
	pause := *p.Interval - time.Duration(*p.Attempts)**p.Delay
	r.need(pause >= 0 && *p.Interval >= 5*time.Second, "the restart interval %s must cover all attempts, and at least 5s", p.Interval)
	if isSidecar := task.Lifecycle != nil && task.Lifecycle.Sidecar; isSidecar || jobType != api.JobTypeBatch {
		r.need(*p.Mode == "delay", "task %s gives up after a few failed starts", task.Name)
		r.need(pause <= 15*time.Second, "task %s pauses for %s after a few failed starts", task.Name, pause)
	}
}

func (r *rules) checkTemplates(task *api.Task) {
	for _, t := range task.Templates {
		r.need(slices.Contains([]string{"noop", "signal", "restart"}, *t.ChangeMode), "unknown change_mode %s", *t.ChangeMode)
		if strings.Contains(*t.EmbeddedTmpl, "nomadService") {
			r.need(*t.ChangeMode != "restart", "%s restarts its task whenever a listed service does", *t.DestPath)
			r.need(!*t.Envvars, "%s is in the environment, which a running task cannot reload", *t.DestPath)
		}
	}
}
