# shellcheck shell=bash
take /usr/sbin/mosquitto /usr/bin/mosquitto_passwd /usr/bin/mosquitto_pub
folder mosquitto /mosquitto/data
folder mosquitto /mosquitto/log

setting VOLUME /mosquitto/data /mosquitto/log
setting EXPOSE 1883
setting 'CMD ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]'
