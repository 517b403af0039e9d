{{- /*
Only the leader is Ready, which decides most of this file. A StatefulSet would wait forever for its
first updated pod, and a PodDisruptionBudget would forbid ever evicting the leader.
*/ -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "highwater.name" . }}
  labels:
    {{- include "highwater.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "highwater.selector" . | nindent 6 }}
  # No new pod becomes Ready while the old leader runs, so an upgrade completes only if all pods
  # may be unavailable. With one fewer, it stops when only the leader is left.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 100%
      maxUnavailable: {{ .Values.keepLeader | ternary (max 0 (sub .Values.replicas 1)) "100%" }}
  # This value disables the deadline, which would report every rollout as failed.
  progressDeadlineSeconds: 2147483647
  template:
    metadata:
      labels:
        {{- include "highwater.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # The broker would read the variables of a Service named highwater or kafka as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # The broker gives up on a clean shutdown after 60 seconds.
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          image: {{ .Values.image | required "set image to one built from docker/Dockerfile" | quote }}
          args:
            {{- include "highwater.arguments" . | trim | nindent 12 }}
          {{- with .Values.env }}
          env:
            {{- range $name, $value := . }}
            - name: {{ quote $name }}
              value: {{ include "highwater.text" $value | quote }}
            {{- end }}
          {{- end }}
          {{- with .Values.envSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: http, containerPort: 9644 }
            {{- if .Values.gateway }}
            - { name: gateway, containerPort: 8082 }
            {{- end }}
          # /healthz succeeds on a standby and throughout a takeover, however long that takes.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # The period adds to every failover.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 3
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          {{- $resources := deepCopy (.Values.resources | default dict) }}
          {{- if not .Values.cache.storageClassName }}
          {{- $_ := merge $resources (dict "requests" (dict "ephemeral-storage" .Values.cache.size)) }}
          {{- end }}
          resources:
            {{- toYaml $resources | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /data }
            {{- if .Values.filesSecret }}
            - { name: secrets, mountPath: /etc/highwater/secrets, readOnly: true }
            {{- end }}
      volumes:
        - name: cache
          {{- if .Values.cache.storageClassName }}
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                storageClassName: {{ quote .Values.cache.storageClassName }}
                resources:
                  requests:
                    storage: {{ .Values.cache.size }}
          {{- else }}
          emptyDir:
            sizeLimit: {{ .Values.cache.size }}
          {{- end }}
        {{- with .Values.filesSecret }}
        - name: secrets
          secret:
            secretName: {{ quote . }}
        {{- end }}
      # Unlike topology spread constraints, these also work on nodes without a zone label.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                # Old pods are about to go, so only those of the same revision count.
                matchLabelKeys: [pod-template-hash]
                labelSelector:
                  matchLabels:
                    {{- include "highwater.selector" $ | nindent 20 }}
            {{- end }}
      {{- with pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
