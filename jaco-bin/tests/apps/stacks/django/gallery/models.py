from django.db import models


class Upload(models.Model):
    file = models.FileField()
    size = models.IntegerField(null=True)
