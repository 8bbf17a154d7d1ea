<report name="invoice" paper="A4"/>
