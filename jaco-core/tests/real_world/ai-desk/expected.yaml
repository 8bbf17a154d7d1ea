# Keys of the newest compose versions, which ask for more than containers.
valid: false
refused:
  - compose.yaml:4 services.desk.label_file: no such file
  - compose.yaml:5 services.desk.models: run the model as a service
  - compose.yaml:6 services.desk.use_api_socket: mount the socket explicitly
  - compose.yaml:11 services.speech.gpus: must be `all` or a list
  - compose.yaml:14 services.search.image: needs an `image`
  - compose.yaml:14 services.search.provider: run the provider outside
  - compose.yaml:20 services.inference.platform: must be linux/<arch>[/<variant>]
  - compose.yaml:22 services.inference.gpus[0]: sets both count and device_ids
  - compose.yaml:25 services.inference.pid: must be one of host
  - compose.yaml:29 models: run the model as a service
