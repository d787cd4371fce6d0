# A sweep on Kubernetes, by the operator KubeRay (1.5.1 or later), on nodes that share object storage alone:
#
#   kubectl create configmap my-ablation --from-file=my_ablation.yaml
#   kubectl create secret generic storage --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl apply -f rayjob.yaml
apiVersion: ray.io/v1
kind: RayJob
metadata:
  name: my-ablation
spec:
  entrypoint: minrl sweep /sweeps/my_ablation.yaml --address auto --runs-dir /tmp/runs --storage s3://my-bucket/runs
  shutdownAfterJobFinishes: true
  ttlSecondsAfterFinished: 60
  backoffLimit: 2  # a cluster whose head has died, or a trial that has failed: another cluster resumes from the storage
  rayClusterSpec:
    rayVersion: 2.61.0
    authOptions: {mode: token}  # Ray 2.61 does not start without a token, which KubeRay creates
    headGroupSpec:
      rayStartParams: {}
      template:
        spec:
          containers:
            - name: head
              image: registry.example/minrl:0.1
              envFrom: [{secretRef: {name: storage}}]
              resources: {requests: {cpu: 4, memory: 16Gi}, limits: {cpu: 4, memory: 16Gi}}
              volumeMounts: [{name: sweeps, mountPath: /sweeps}]
          volumes: [{name: sweeps, configMap: {name: my-ablation}}]
    workerGroupSpecs:
      - groupName: gpus
        replicas: 2
        minReplicas: 2
        maxReplicas: 2
        rayStartParams: {}
        template:
          spec:
            containers:
              - name: worker
                image: registry.example/minrl:0.1
                env: [{name: MINRL_SCRATCH, value: /scratch}]
                envFrom: [{secretRef: {name: storage}}]
                resources: {requests: {cpu: 64, memory: 384Gi}, limits: {cpu: 64, memory: 384Gi, nvidia.com/gpu: 8}}
                volumeMounts: [{name: sweeps, mountPath: /sweeps}, {name: scratch, mountPath: /scratch}]
            volumes:
              - {name: sweeps, configMap: {name: my-ablation}}
              - {name: scratch, emptyDir: {sizeLimit: 500Gi}}
