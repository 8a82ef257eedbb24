"""`cluster test`: the scenarios, their plan, measurement and verdict, and the steps that run them."""
