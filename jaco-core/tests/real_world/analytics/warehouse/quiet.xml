<settings><log_level>warning</log_level></settings>
