"""What minrl stores: a sweep's plan, a trial's folder, and their copy in MLflow. Nothing here trains."""
