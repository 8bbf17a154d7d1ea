track("page");
