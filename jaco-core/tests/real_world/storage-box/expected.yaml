# Volumes, secrets and configs that lead nowhere.
valid: false
refused:
  - compose.yaml:6 services.files.volumes[0]: 'uses volume "files", which is not declared; declared volumes: music, über'
  - compose.yaml:8 services.files.volumes[2]: has too many colons
  - compose.yaml:9 services.files.volumes[3]: unknown volume option "rx"
  - compose.yaml:10 services.files.volumes[4]: must be an absolute path
  - compose.yaml:14 services.files.tmpfs[0]: has more than one mount at "/music"
  - compose.yaml:15 services.files.secrets[1]: uses secret "token", which is not declared
  - compose.yaml:16 services.files.configs[1]: uses config "banner", which is not declared
  - compose.yaml:21 services.sync.volumes[0]: is a tmpfs and has no source
  - compose.yaml:22 services.sync.volumes[1]: is a bind and needs a source
  - compose.yaml:23 services.sync.volumes[2].type: must be one of volume, bind, tmpfs
  - compose.yaml:24 services.sync.volumes[3].bind.propagation: must be one of private
  - compose.yaml:26 services.sync.volumes[5]: would be the same volume on a node; rename one
  - compose.yaml:32 volumes.über: volume name "über" must be
  - compose.yaml:35 secrets.admin: no such file or directory
  - compose.yaml:36 secrets.api: environment variable "ATTIC_API_KEY" is not set
  - compose.yaml:37 secrets.both: has more than one source
  - compose.yaml:38 secrets.none: needs a source
  - compose.yaml:42 configs.folder: is a directory, not a file
