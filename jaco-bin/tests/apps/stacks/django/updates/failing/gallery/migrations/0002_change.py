from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("gallery", "0001_initial")]
    operations = [migrations.RunSQL("SELECT missing FROM gallery_upload")]
