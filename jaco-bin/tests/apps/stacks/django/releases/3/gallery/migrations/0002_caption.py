from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("gallery", "0001_initial")]
    operations = [migrations.AddField("Upload", "caption", models.TextField(null=True))]
