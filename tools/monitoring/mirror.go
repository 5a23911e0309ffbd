package monitoring

func mirrorAlerts() []Rule {
	return []Rule{
		alert(critical, "LogdMirrorDown", "5m",
			`up{job=~"(.*/)?logd-mirror"} == 0`,
			"The mirror at {{ $labels.instance }} does not answer.",
			"Unless another one runs, the target gets no records."),
		alert(critical, "LogdMirrorStopped", "1m",
			`logd_mirror_stopped_topics > 0`,
			"The mirror at {{ $labels.instance }} has stopped {{ $value }} topics.",
			"They go on only when an operator acts."),
		alert(warning, "LogdMirrorBehind", "5m",
			`logd_mirror_ready == 0 and logd_mirror_stopped_topics == 0`,
			"The mirror at {{ $labels.instance }} is behind, does not reach a cluster, or lacks old records that a consumer needs.",
			"A takeover without the source would lose more than `max_lag` allows."),
	}
}
