services:
  desk:
    image: ghcr.io/clerk-ai/desk:0.4
    label_file: ./labels.env
    models: [small]
    use_api_socket: true
    ports: ["3080:3080"]

  speech:
    image: ghcr.io/clerk-ai/speech:0.4
    gpus: half

  search:
    provider:
      type: cloud-search
      options: {plan: free}

  inference:
    image: ghcr.io/clerk-ai/inference:cuda
    platform: windows/amd64
    gpus:
      - driver: nvidia
        count: 1
        device_ids: ["0"]
    pid: "container:desk"
    volumes:
      - ~/.cache/models:/models

models:
  small: {model: example/small-7b}
