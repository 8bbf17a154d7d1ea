from django.http import HttpRequest, HttpResponse
from django.urls import path


def index(request: HttpRequest) -> HttpResponse:
    raise RuntimeError("this release is broken")


urlpatterns = [path("", index)]
