# shellcheck shell=bash
take /usr/bin/python3 /usr/bin/gunicorn /usr/bin/celery /usr/lib/python3.11 \
    /usr/lib/python3/dist-packages /usr/share/zoneinfo
rm -rf usr/lib/python3/dist-packages/{setuptools,django/contrib/gis}

setting ENV PYTHONUNBUFFERED=1 LANG=C.UTF-8
setting 'CMD ["python3"]'
