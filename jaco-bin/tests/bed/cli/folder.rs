//! Everyday commands in a project's folder, which take the deployment from its `jaco.yaml`.

use jaco_testkit::project::Project;

use crate::support::{bed, transcript};

const COMPOSE: &str = "\
services:
  web:
    build: app
    ports: ['8080:80']
    depends_on: [worker]
    stop_grace_period: 1s
  worker:
    build: app
    command: sh -c 'echo working; sleep 600'
    stop_grace_period: 1s
";

const SESSION: &str = r#"
node-1$ mkdir app; echo "FROM $REGISTRY/web:1" > app/Dockerfile
node-1$ jaco deploy --dry-run --domain shop.test && test ! -e jaco.yaml
  Would apply revision: 1
node-1$ jaco init --domain shop.test && echo '    tls: off' >> jaco.yaml
  then `jaco deploy`
node-1$ jaco plan
  + service web
node-1$ jaco deploy --dry-run
  Would apply revision: 1

# Equal builds run once, and later commands keep their image.
node-1$ jaco deploy --domain shop.test 2>&1 | tee deploy.log
  Pushing jaco/shop/web:
  web is at http://shop.test/
node-1$ test "$(grep -c '^Building' deploy.log)" = 1 && ! grep "build is ignored" deploy.log
node-1$ jaco apply jaco.yaml --dry-run
  web keeps its image jaco/shop/web:
  Nothing would change
node-1$ jaco plan
  no replica would start, stop or move

node-1$ jaco exec -e MOOD=calm web sh -c 'echo "$MOOD" "$@"' sh --output json
  calm --output json
node-1$ jaco exec shop/web -u 7 -- id -u
  7
node-1$ jaco run -e MOOD=busy worker sh -c 'echo "$MOOD"'
  busy
node-1~ jaco logs
  working
node-1$ jaco logs web worker
  [shop-worker-1@node-1] working

node-1$ mkdir -p site/css; echo one > site/css/a; head -c 5000000 /dev/urandom > site/large
node-1$ jaco cp site web:/tmp && jaco cp web:/tmp/site back && diff -r site back
node-1$ jaco cp site/. web:/tmp/site/css && jaco cp web:/tmp/site/css/. back && cat back/a
  one
node-1$ jaco cp site/css/a web:/tmp/b && jaco cp shop-web-1:/tmp/b . && cat b
  one
node-1$ jaco exec web -- sh -c 'cd /tmp; mkdir www in; ln -s ../www in/site'
node-1$ jaco exec web -- sh -c 'cd /tmp; ln -s site now; ln -s b c'
node-1$ chmod 700 site && jaco cp site/. web:/tmp/www && jaco exec web -- stat -c %a /tmp/www
  755
node-1$ ! jaco cp site web:/tmp/in
  cannot copy a folder onto the file or symlink /tmp/in/site
node-1$ jaco cp web:/tmp/now/ linked && test -f linked/css/a && test ! -L linked
node-1$ echo new >new && jaco cp new web:/tmp/c && jaco exec web -- cat /tmp/b
  new
node-1$ jaco exec web -- sh -c 'test ! -e /tmp/.jaco-cp-*'
node-1$ mkfifo pipe
node-1$ ! jaco cp web:/tmp/b pipe
  neither a file nor a folder
node-1$ ! jaco cp web:/nothing .
  No such file
node-1$ ! jaco cp b web:/nothing/
  has no folder

# Another project with the same name does not replace this one.
node-1$ mkdir shop; echo "services: {other: {image: '$REGISTRY/sleep:1'}}" > shop/compose.yaml
node-1$ ! jaco deploy shop
  seems to belong to another project
node-1$ test ! -e shop/jaco.yaml
node-1$ ! jaco deploy shop --domain other.test --accept-loss shop
  does not show which route
node-1$ jaco token issue runner; jaco token list | grep 'runner.*shop'
  covers only shop
node-1$ cd /; ! jaco token issue other
  --all
node-1$ ! jaco rm web
  is a service
node-1$ echo piped | jaco exec web cat
  piped
node-1$ ! jaco exec web cat </
  read standard input
node-1$ ! jaco exec web seq 100000 >/dev/full
  write standard output
node-1$ ! false | jaco secret set key
  got no value
node-1$ ! yes | jaco secret set key
  at most 1048576 bytes
node-1$ echo piped | jaco exec -T web cat
  piped

node-1$ jaco why web
  shop-web-1
node-1$ jaco maintenance on && jaco maintenance off
  shop is serving requests
node-1$ cd app; jaco deploy ../jaco.yaml -f ../compose.yaml --no-build --dry-run
  Nothing would change

node-1$ jaco scale web=2
  the next `jaco deploy`
node-1$ jaco stop
  Stopping shop/web
  Stopping shop/worker
node-1~ ! jaco ps | grep shop-
node-1$ jaco start web
  Starting shop/web (replicas: 2)
  Starting shop/worker (replicas: 1)
node-1~ test "$(jaco ps web | grep -c RUNNING)" = 2
node-1$ jaco start
  Nothing to start
node-1$ ! jaco stop shop/
  names no service
node-1$ ! COMPOSE_PROJECT_NAME=staging jaco stop
  selects another project
node-1$ COMPOSE_PROJECT_NAME=shop jaco exec web true
node-1$ jaco restart worker && jaco history
  restart worker
node-1$ cd app; ! jaco logs
  name a deployment
"#;

const GENERATED: &str = r#"
node-1$ mkdir blog; cd blog; echo old > a.conf; echo PW=correct-horse > .env
node-1$ echo "services: {w: {image: '$REGISTRY/sleep:1', environment: [PW]," > blog/compose.yaml
node-1$ echo "  stop_signal: SIGKILL, volumes: ['./a.conf:/a.conf:ro']," >> blog/compose.yaml
node-1$ echo "  command: [sh, -c, 'until rm /tmp/end; do sleep 1; done']}}" >> blog/compose.yaml
node-1$ jaco deploy blog

# Under docker compose, a copy is another project.
node-1$ cp -r blog blog-test; ! jaco deploy blog-test
  written for a folder named blog
node-1$ cd blog-test; ! jaco stop w
  written for a folder named blog
node-1$ cd blog-test; sed -i /^folder/d jaco.yaml; jaco deploy --dry-run

node-1$ cd blog; echo new > a.conf; ! jaco restart w
  run `jaco deploy`
node-1$ jaco exec blog/w touch /tmp/end
node-1~ jaco ps blog
  COMPLETED
node-1$ jaco start blog/w && jaco exec blog/w cat /a.conf
  old

node-1$ cd blog; sed -i 's/until.*done/echo bad $$PW; exit 1/' compose.yaml
node-1$ ! jaco deploy blog > failed 2>&1 && cat failed && ! grep correct-horse failed
  bad [redacted]
"#;

const ENVIRONMENTS: &str = r#"
node-1$ printf 'deployment: test\nroutes: []\nenvironment: [cluster]\n' > jaco.staging.yaml
node-1$ echo 'services: {web: {environment: [WORD], secrets: [key]}}' > compose.staging.yaml
node-1$ echo 'secrets: {key: {x-command: echo printed}}' >> compose.staging.yaml
node-1$ sed -i '/ports:/d' compose.yaml; echo 'ENV VERSION=staged' >> app/Dockerfile
node-1$ seq 12 | xargs -P 12 -I % jaco env set other V%=1
node-1$ test "$(jaco env list other | grep -c redacted)" = 12
node-1$ echo hunter2 | jaco env set WORD --env staging
  Set WORD for test
node-1$ JACO_COMMIT=0123abc jaco deploy --env staging --allow-commands --if-revision 0
node-1$ jaco --env staging exec web sh -c 'echo "$WORD $(cat /run/secrets/key)"'
  hunter2 printed
node-1$ jaco history --env staging
  0123abc
node-1$ ! grep -r hunter2 "$DATA"
node-1$ ! jaco stop shop --env staging
  --env selects "test"
node-1$ ! jaco apply jaco.yaml --env staging --allow-commands --if-revision 0
  is at revision 1

node-1$ jaco context export --all review --role read > line; jaco env set test WORD=changed
laptop$ jaco context add < line; ! jaco env list test --show-secrets
  permission_denied
laptop$ jaco plan --env staging --strict --allow-commands -o markdown
  ### Plan for `test`
  Changed variables of web: WORD
  Current revision: 1

node-1$ rm app/Dockerfile; jaco deploy --images-from test --accept-loss shop.test
node-1~ jaco exec worker sh -c 'echo "$VERSION"'
  staged
node-1$ jaco apply jaco.yaml --dry-run
  Nothing would change
"#;

#[test]
fn commands_use_the_deployment_of_the_folder() {
    let bed = bed("folder", 1);
    bed.form_cluster().unwrap();

    let project = Project::new("folder").unwrap();
    project
        .write("compose.yaml", &format!("name: shop\n{COMPOSE}"))
        .unwrap();
    project.write("env", "").unwrap();

    transcript::run(&bed, &project, SESSION);
    transcript::run(&bed, &project, ENVIRONMENTS);
}

#[test]
fn generated_project_behaves_like_a_compose_project() {
    let bed = bed("generated", 1);
    bed.form_cluster().unwrap();

    let project = Project::new("generated").unwrap();
    project.write("env", "").unwrap();

    transcript::run(&bed, &project, GENERATED);
}
