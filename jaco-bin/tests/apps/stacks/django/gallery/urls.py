import os

from django.http import HttpRequest, HttpResponse
from django.urls import path

from .models import Upload
from .tasks import measure


def index(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        file = request.FILES["file"]
        upload = Upload.objects.create(file=file)
        measure.delay(upload.id, file.size)
        return HttpResponse("stored")

    lines = [f"/media/{upload.file.name} {upload.size}" for upload in Upload.objects.all()]
    return HttpResponse("\n".join([f"release {os.environ['RELEASE']}", *lines]))


urlpatterns = [path("", index)]
