from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("gallery", "0001_initial")]
    operations = [migrations.RunSQL("DELETE FROM gallery_upload")]
