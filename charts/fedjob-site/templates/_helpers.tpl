{{/*
The objects have fixed names, so Helm refuses a second release in the namespace. Each agent could mount the other's key.
*/}}

{{- define "site.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/name: fedjob-site
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: fedjob
{{- end -}}

{{/* The metadata of an object: (list NAME $). */}}
{{- define "site.metadata" -}}
name: {{ first . }}
namespace: {{ (last .).Release.Namespace | quote }}
labels:
  {{- include "site.labels" (last .) | nindent 2 }}
{{- end -}}

{{/* Reference of an image: (list IMAGE $). */}}
{{- define "site.image" -}}
{{- $image := first . -}}
{{- with (last .).Values.registry }}{{ . }}/{{ end }}{{ $image.repository }}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ default (last .).Chart.AppVersion $image.tag }}{{ end }}
{{- end -}}

{{- define "site.stateClaim" -}}
{{- default "agent-state" .Values.state.existingClaim -}}
{{- end -}}

{{/* After `helm upgrade --reuse-values`, the values of an earlier release lack these two. */}}
{{- define "site.maxNodes" -}}
{{- default 8 .Values.maxNodes -}}
{{- end -}}

{{- define "site.multiNodeJobs" -}}
{{- default 4 .Values.multiNodeJobs -}}
{{- end -}}

{{/* The fields that the specs of all pods share. */}}
{{- define "site.pod" -}}
{{- $security := deepCopy (default dict .Values.podSecurityContext) -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- $security = omit $security "runAsUser" "runAsGroup" "fsGroup" -}}
{{- end -}}
{{- /* OnRootMismatch keeps the site's key private to its owner. */ -}}
{{- $fixed := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") "fsGroupChangePolicy" "OnRootMismatch" -}}
securityContext: {{ mergeOverwrite $security $fixed | toJson }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
{{- range . }}
- name: {{ quote . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The further fields that the pods of agent and listener share. */}}
{{- define "site.ownPod" -}}
{{ include "site.pod" . }}
enableServiceLinks: false
{{- range $field, $value := pick .Values.agent "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "site.ownContainer" -}}
image: {{ include "site.image" (list .Values.agent.image .) | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The claims as JSON, with the keys volumes, mounts and onlyFor. */}}
{{- define "site.claims" -}}
{{- $volumes := list -}}
{{- $mounts := list -}}
{{- $onlyFor := dict -}}
{{- range $claim, $use := .Values.claims -}}
{{- if eq $claim (include "site.stateClaim" $) -}}
{{- fail (printf "claims.%s has the agent's keys, which training pods must not get; put the data on another claim" $claim) -}}
{{- end -}}
{{- if regexMatch "^/((state|invitation|etc/fedjob|var/run/secrets)(/.*)?|tmp|home/fedjob|dev/shm)?$" (clean $use.mountPath) -}}
{{- fail (printf "claims.%s.mountPath: the pods need %s themselves; choose another path, such as /data" $claim $use.mountPath) -}}
{{- end -}}
{{- $name := printf "claim-%d" (len $volumes) -}}
{{- $volumes = append $volumes (dict "name" $name "persistentVolumeClaim" (dict "claimName" $claim "readOnly" true)) -}}
{{- $mounts = append $mounts (merge (dict "name" $name "readOnly" true) (pick $use "mountPath" "subPath")) -}}
{{- with $use.onlyFor -}}
{{- $_ := set $onlyFor $name . -}}
{{- end -}}
{{- end -}}
{{- toJson (dict "volumes" $volumes "mounts" $mounts "onlyFor" $onlyFor) -}}
{{- end -}}

{{/* The settings of the training pods, as JSON for the agent. */}}
{{- define "site.pods" -}}
{{- $training := .Values.training -}}
{{- $claims := include "site.claims" . | fromJson -}}
{{- $container := dict "name" "trainer" "resources" (default dict $training.resources) "env" (default list $training.extraEnv) -}}
{{- $_ := set $container "volumeMounts" (concat $claims.mounts (default list $training.extraVolumeMounts) | default list) -}}
{{- $spec := include "site.pod" . | fromYaml -}}
{{- $_ := set $spec "containers" (list $container) -}}
{{- $_ := set $spec "volumes" (concat $claims.volumes (default list $training.extraVolumes) | default list) -}}
{{- range $field, $value := pick $training "nodeSelector" "tolerations" "affinity" "runtimeClassName" "priorityClassName" -}}
{{- if $value -}}
{{- $_ := set $spec $field $value -}}
{{- end -}}
{{- end -}}
{{- $gpus := without (keys (dig "resources" "limits" dict $training)) "cpu" "memory" "ephemeral-storage" -}}
{{- if gt (len (compact (append $gpus $training.gpuClaimTemplate))) 1 -}}
{{- fail "a site provides one kind of GPU; keep one among training.resources.limits, or only training.gpuClaimTemplate" -}}
{{- end -}}
{{- $metadata := dict "labels" (default dict $training.podLabels) "annotations" (default dict $training.podAnnotations) -}}
{{- $pods := dict
  "image" (include "site.image" (list $training.image .))
  "agentImage" (include "site.image" (list .Values.agent.image .))
  "images" (default list .Values.allowedImages)
  "maxGpus" (int .Values.maxGpus)
  "maxNodes" (include "site.maxNodes" . | int)
  "multiNodeJobs" (include "site.multiNodeJobs" . | int)
  "gpuClaimTemplate" (default nil $training.gpuClaimTemplate)
  "idleSeconds" .Values.idleSeconds
  "queue" (default nil .Values.queue)
  "waivesIsolation" (default false .Values.waiveIsolation)
  "stateClaim" (include "site.stateClaim" .)
  "onlyFor" $claims.onlyFor
  "template" (dict "metadata" $metadata "spec" $spec)
-}}
{{- with $training.gpuResources -}}
{{- $_ := set $pods "gpuResources" . -}}
{{- end -}}
{{- if and (eq (base $training.image.repository) "client-torch") (not $training.image.digest) -}}
{{- $image := merge (dict "repository" (printf "%s-cpu" $training.image.repository)) $training.image -}}
{{- $_ := set $pods "fakeGpuImage" (include "site.image" (list $image .)) -}}
{{- end -}}
{{- toPrettyJson $pods -}}
{{- end -}}

{{/* The arguments of the agent, as a JSON list. Only the agent knows whether the site has joined, and so what it lacks. */}}
{{- define "site.arguments" -}}
{{- $values := .Values -}}
{{- $hasInvitation := or $values.invitation $values.invitationSecret -}}
{{- if and $values.invitation $values.invitationSecret -}}
{{- fail "invitation and invitationSecret are both set; remove one" -}}
{{- else if and $values.policy (or $values.data $values.bases $values.code) -}}
{{- fail "data, bases and code draft a policy, but policy is a whole one; write them into it" -}}
{{- end -}}
{{- $arguments := list "join" -}}
{{- if $hasInvitation -}}
{{- $arguments = append $arguments "/invitation/invitation" -}}
{{- end -}}
{{- $arguments = concat $arguments (list "--await-consent" "--site" (ternary "/state/site/site.yaml" "/etc/fedjob/site.yaml" (empty $values.policy))) -}}
{{- $draft := list -}}
{{- range $name, $path := $values.data -}}
{{- $draft = append $draft (printf "--data=%s=%s" $name $path) -}}
{{- end -}}
{{- range $name, $folder := $values.bases -}}
{{- $draft = append $draft (printf "--base=%s=%s" $name $folder) -}}
{{- end -}}
{{- with $values.code -}}
{{- $draft = append $draft (printf "--code=%s" .) -}}
{{- end -}}
{{- if not (or (dig "decisions" "join" false $values.AsMap) (dig "decisions" "offer" "" $values.AsMap)) -}}
{{- include "site.checkDraft" (list $draft .) -}}
{{- end -}}
{{- toJson (concat $arguments $draft (default list $values.joinArgs)) -}}
{{- end -}}

{{/*
Refuse new options for a draft that a person has consented to, since they would only stop the agent: (list OPTIONS $).
`helm template` sees no agent, and renders the same objects.
*/}}
{{- define "site.checkDraft" -}}
{{- $namespace := (last .).Release.Namespace -}}
{{- $agent := lookup "apps/v1" "Deployment" $namespace "agent" -}}
{{- if dig "status" "availableReplicas" 0 $agent -}}
{{- $old := default list (first $agent.spec.template.spec.containers).args -}}
{{- range first . -}}
{{- if and (has "/state/site/site.yaml" $old) (not (has . $old)) -}}
{{- $command := printf "kubectl --namespace %s exec deployment/agent -- fedjob-client set KEY=VALUE" $namespace -}}
{{- fail (printf "the site has its policy already, so %s cannot change it; leave that value out, and run `%s`, or `offer` for a data set; before your consent, uninstall the chart instead" . $command) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
