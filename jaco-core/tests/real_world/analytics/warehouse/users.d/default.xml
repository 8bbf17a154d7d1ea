<users><default><readonly>0</readonly></default></users>
