{{/* A template's manifests with `patches` applied. Call with a list: the root, the template's name. */}}
{{- define "roadstead.patched" -}}
{{- $root := first . }}
{{- range $text := include (last .) $root | trim | splitList "\n---\n" }}
---
{{- $object := fromYaml $text }}
{{- $kind := ternary "Service/peers" $object.kind (and (eq $object.kind "Service") (eq (toString $object.spec.clusterIP) "None")) }}
{{- with get $root.Values.patches $kind }}
{{ (include "roadstead.merged" (list $object .) | fromJson).it | toYaml }}
{{- else }}
{{ $text }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Merges the second value into the first: maps by key (null removes one), lists of named items by name; anything else is replaced. The
result is JSON under the key `it`, because a template can only return text. Call with a list: old, new. */}}
{{- define "roadstead.merged" -}}
{{- $old := first . }}
{{- $new := last . }}
{{- $it := $new }}
{{- if and (kindIs "map" $old) (kindIs "map" $new) }}
  {{- $it = deepCopy $old }}
  {{- range $key, $value := $new }}
    {{- if kindIs "invalid" $value }}{{ $_ := unset $it $key }}
    {{- else }}{{ $_ := set $it $key (include "roadstead.merged" (list (get $old $key) $value) | fromJson).it }}{{ end }}
  {{- end }}
{{- else if and (kindIs "slice" $old) (kindIs "slice" $new) }}
  {{- $by := "" }}
  {{- range $name := list "name" "mountPath" }}
    {{- if and $new (kindIs "map" (first $new)) (hasKey (first $new) $name) }}{{ $by = $name }}{{ end }}
  {{- end }}
  {{- if $by }}
    {{- $it = list }}
    {{- $rest := dict }}
    {{- range $new }}{{ $_ := set $rest (get . $by) . }}{{ end }}
    {{- range $old }}
      {{- $it = append $it (include "roadstead.merged" (list . (get $rest (get . $by) | default .)) | fromJson).it }}
      {{- $_ := unset $rest (get . $by) }}
    {{- end }}
    {{- range $new }}
      {{- if hasKey $rest (get . $by) }}{{ $it = append $it . }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- dict "it" $it | toJson }}
{{- end -}}
