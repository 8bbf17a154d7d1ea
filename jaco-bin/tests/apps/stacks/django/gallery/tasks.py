from celery import Celery
from django.apps import apps

app = Celery(broker="redis://redis")


@app.task
def measure(upload_id: int, size: int) -> None:
    apps.get_model("gallery", "Upload").objects.filter(id=upload_id).update(size=size)
