{{- if .Values.metrics.prometheusRule.enabled }}
{{- $disabled := .Values.metrics.prometheusRule.disabledAlerts }}
{{- $unknown := $disabled }}
{{- /* Every selector gets the PodMonitor's job, so that releases do not alert for each other. */}}
{{- $job := printf "job=\"%s/%s\"" .Release.Namespace (include "firemq.name" .) }}
{{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups }}
{{- range $group := $groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- $unknown = without $unknown $rule.alert }}
{{- if not (has $rule.alert $disabled) }}
{{- $expr := regexReplaceAll "\\b(up|firemq[_:]\\w+|rabbitmq_\\w+)\\b" $rule.expr (printf "${1}{%s}" $job) }}
{{- /* These names are labels. */}}
{{- $expr = regexReplaceAll "\\b(rabbitmq_cluster(_permanent_id)?)\\{[^}]*\\}" $expr "${1}" }}
{{- $_ := set $rule "expr" (replace (printf "%s}{" $job) (printf "%s, " $job) $expr) }}
{{- $rules = append $rules $rule }}
{{- end }}
{{- end }}
{{- $_ := set $group "rules" $rules }}
{{- end }}
{{- with $unknown }}
{{- fail (printf "metrics.prometheusRule.disabledAlerts names unknown alerts: %s" (join ", " .)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "firemq.name" . }}
  labels:
    {{- merge (include "firemq.labels" . | fromYaml) .Values.metrics.prometheusRule.labels | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
