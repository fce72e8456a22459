apiVersion: apps/v1
kind: Deployment
metadata:
  name: insights-capture
spec:
  template:
    spec:
      containers:
        - name: capture
          args:
            - capture
            # By the names in the certificate. Pods that do not exist are skipped.
            - --bootstrap-server=insights-kafka-0.insights-kafka.hanzo.svc:9093,insights-kafka-1.insights-kafka.hanzo.svc:9093
            - --command-config=/etc/hanzo-stream/client/client.properties
          env:
            - name: INSIGHTS_CAPTURE_PASSWORD
              valueFrom:
                secretKeyRef: {name: insights-kafka-passwords, key: INSIGHTS_CAPTURE_PASSWORD}
          volumeMounts:
            - {name: client, mountPath: /etc/hanzo-stream/client, readOnly: true}
            - {name: tls, mountPath: /etc/hanzo-stream/tls, readOnly: true}
      volumes:
        - name: client
          configMap: {name: insights-capture-client}
        # Only the CA's certificate: a public service must not hold the brokers' private key.
        - name: tls
          secret:
            secretName: insights-kafka-tls
            items: [{key: ca.crt, path: ca.crt}]
