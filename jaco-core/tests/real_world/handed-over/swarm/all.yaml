services:
  visitors:
    image: guestbook/visitors
---
services:
  coffee:
    image: guestbook/coffee
