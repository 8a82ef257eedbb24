"""Tests over simulated worlds, without a screen: the advisor's answers, the drills, and the detection of failures."""
